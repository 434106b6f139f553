package lifetime

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

type action string

const (
	bulkWrite           action = "bulk write"
	switchover          action = "switchover"
	powerCutPrimary     action = "power cut of the primary"
	powerCutReplica     action = "power cut of the replica"
	powerCutAll         action = "power cut of all hosts"
	backup              action = "backup"
	reloadSetting       action = "setting change"
	restartSetting      action = "setting change with restart"
	restoreSideInstance action = "restore --beside"
	restoreInPlace      action = "restore in place"
	restoreDiscard      action = "restore --discard"
	restoreUndo         action = "restore undo"
	restoreTable        action = "restore --table"
	restoreCheck        action = "restore check"
	stagingCopy         action = "staging copy"
	replaceNode         action = "node replacement"
	totalLoss           action = "total loss"

	addRemoteNode action = "join of a remote node"
	plannedMove   action = "planned site move and back"
	forcedMove    action = "forced site move and back"
	// These three are forced moves too.
	grownSite       action = "move to a site that gains nodes, and back"
	removedAndMoved action = "removal of the remote node, which takes over, and move back"
	rolledBackSite  action = "rollback of the first site, move and back"
)

type targetKind string

const (
	toTime   targetKind = "a time"
	toPoint  targetKind = "a restore point"
	toLatest targetKind = "latest"
)

// kind is an action and, for a restore, its kind of target.
type kind struct {
	action action
	to     targetKind
}

// kinds lists all kinds of step. Slow ones have a low weight.
var kinds = []struct {
	kind
	weight int
}{
	{kind{totalLoss, toLatest}, 1},
	{kind{totalLoss, toTime}, 1},
	{kind{restoreInPlace, toTime}, 16},
	{kind{restoreInPlace, toPoint}, 6},
	{kind{restoreInPlace, toLatest}, 6},
	{kind{restoreDiscard, toTime}, 6},
	{kind{restoreDiscard, toPoint}, 2},
	{kind{restoreDiscard, toLatest}, 2},
	{kind{restoreUndo, ""}, 30}, // possible only after a restore
	{kind{stagingCopy, toTime}, 4},
	{kind{stagingCopy, toLatest}, 2},
	{kind{replaceNode, ""}, 5},
	{kind{powerCutPrimary, ""}, 8},
	{kind{powerCutReplica, ""}, 4},
	{kind{powerCutAll, ""}, 4},
	{kind{restartSetting, ""}, 6},
	{kind{restoreCheck, ""}, 6},
	{kind{restoreTable, toTime}, 12},
	{kind{restoreSideInstance, toPoint}, 8},
	{kind{restoreSideInstance, toLatest}, 8},
	{kind{restoreSideInstance, toTime}, 12},
	{kind{switchover, ""}, 18},
	{kind{backup, ""}, 18},
	{kind{reloadSetting, ""}, 10},
	{kind{bulkWrite, ""}, 10},
}

// options select between the two forms of some actions.
type options struct {
	fullBackup      bool // backup: not an incremental one
	raisesLockLimit bool // restartSetting: of locks, not of prepared transactions
	undoDiscards    bool // restoreUndo: with --discard
	fixtureTable    bool // restoreTable: the fixture's partitioned table, not the writer's
}

// randomOptions draws once, because an action reads at most one option.
func randomOptions(random *rand.Rand) options {
	on := random.IntN(2) == 0
	return options{fullBackup: on, raisesLockLimit: on, undoDiscards: on, fixtureTable: on}
}

// step holds all random choices of one step, so that a seed gives the same commands on a machine of any speed.
type step struct {
	kind
	options
	disturbance     disturbance // precedes the other actions
	siteAction      action      // precedes the action, or is ""
	bootOrder       []string    // of the first site's hosts in siteAction
	host            string      // the data node on which commands run
	idle            bool        // no client writes during the action
	hasRestorePoint bool        // the step ends with a restore point
	targetStep      int         // the earlier step that contains the target
	fraction        float64     // the position of a target time in that step, and of the inner point in the restorable range
}

func (s step) String() string {
	text := string(s.action)
	if s.siteAction != "" {
		text = string(s.siteAction) + ", then " + text
	}
	if s.disturbance.action != "" {
		text = s.disturbance.String() + ", then " + text
	}
	switch s.to {
	case toLatest:
		text += " to latest"
	case toTime, toPoint:
		text += fmt.Sprintf(" to %s of step %d", s.to, s.targetStep)
	}
	if s.idle {
		text += ", idle"
	}
	return text
}

type plan struct {
	steps []step
	// localBackups keeps the backups on the data nodes instead of in a shared directory.
	localBackups bool
}

// minSteps leaves room for a restore and its undo.
const minSteps = 2

// newPlan returns n random steps. They follow step 0, a bulk write that gives the first restore a target.
func newPlan(seed uint64, n int) plan {
	random := rand.New(rand.NewPCG(seed, 0))
	// Consecutive seeds rotate through the kinds, so that a few short runs also cover rare kinds.
	required, position := kinds[(seed-1)%uint64(len(kinds))].kind, minSteps+random.IntN(max(1, n-minSteps))
	steps := []step{{kind: kind{action: bulkWrite}, host: "n1"}}
	for i := 1; i <= n; i++ {
		s := step{
			kind: randomKind(random, canUndo(steps)), host: []string{"n1", "n2"}[random.IntN(2)],
			idle: random.IntN(4) == 0, options: randomOptions(random), targetStep: random.IntN(i), fraction: random.Float64(),
		}
		if i == position {
			s.kind = required
		} else if i == position-1 && required.action == restoreUndo {
			s.kind = kind{restoreInPlace, toTime}
		}
		if s.to == toPoint {
			steps[s.targetStep].hasRestorePoint = true
		}
		steps = append(steps, s)
	}
	needsKey := slices.ContainsFunc(steps, func(s step) bool { return s.action == stagingCopy || s.action == totalLoss })
	p := plan{steps: steps, localBackups: !needsKey && random.IntN(3) == 0}
	// Backups on the data nodes are lost with their site, and a total loss leaves no second site.
	if seed%2 == 1 && !p.localBackups && !slices.ContainsFunc(steps, func(s step) bool { return s.action == totalLoss }) {
		addSiteActions(random, steps)
	}
	addDisturbances(random, steps)
	return p
}

var forcedMoves = []action{forcedMove, grownSite, removedAndMoved, rolledBackSite}

func addSiteActions(random *rand.Rand, steps []step) {
	steps[0].siteAction = addRemoteNode
	for i := 1; i < len(steps); i++ {
		switch n := random.IntN(8); {
		case n < len(forcedMoves) && !canUndo(steps[:i]): // the model expects an undo to return to the previous branch
			steps[i].siteAction = forcedMoves[n]
		case n <= len(forcedMoves):
			steps[i].siteAction = plannedMove
		}
		order := []string{"n1", "n2", "witness"}
		random.Shuffle(len(order), func(a, b int) { order[a], order[b] = order[b], order[a] })
		steps[i].bootOrder = order
	}
}

func randomKind(random *rand.Rand, withUndo bool) kind {
	var choices []kind
	for _, k := range kinds {
		if k.action != restoreUndo || withUndo {
			choices = append(choices, slices.Repeat([]kind{k.kind}, k.weight)...)
		}
	}
	return choices[random.IntN(len(choices))]
}

func canUndo(steps []step) bool {
	for _, s := range slices.Backward(steps) {
		switch s.action {
		case restoreInPlace, restoreDiscard:
			return true
		case restoreUndo, totalLoss:
			return false
		}
	}
	return false
}
