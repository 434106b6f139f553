package major

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/datasafety"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// minMinorVersion holds the first minor versions that can upgrade a pgha cluster, which always limits the WAL retained by slots.
var minMinorVersion = map[int]int{17: 6}

// observation is the input of decideReady.
type observation struct {
	switchover.Observation
	health      api.Health
	verdict     string
	facts       map[string]Facts // by data node
	unreachable map[string]error // data nodes that returned no facts
	state       upgradeState
}

// versionRE finds the parts of a version such as 17.12-0+deb13u1.
var versionRE = regexp.MustCompile(`^(?:\d+:)?(\d+)(?:\.(\d+))?`)

func minorOf(version string) int {
	if f := versionRE.FindStringSubmatch(version); f != nil {
		n, _ := strconv.Atoi(f[2]) // "" for a prerelease
		return n
	}
	return 0
}

func checkPatroniSupport(version string, major int) error {
	v, err := patroni.ParseVersion(version)
	if err != nil {
		return err
	}
	return v.CheckCompatible(major)
}

// decideReady refuses an upgrade that is known to fail without a rehearsal. It returns the running version and the replica that
// retains its data.
func decideReady(o observation, to int) (from int, rollbackNode string, err error) {
	refuse := func(format string, args ...any) (int, string, error) {
		return from, rollbackNode, cluster.Errorf(cluster.CodeConflict, format, args...)
	}
	if err := patroni.CheckPostgresVersion(to); err != nil || to < 16 {
		return 0, "", cluster.Errorf(cluster.CodeBadRequest, "pgha upgrades to PostgreSQL 16, 17 or 18, and not to %d", to)
	}
	for name, err := range o.unreachable {
		return refuse("cannot inspect %s: %v", name, err)
	}
	if err := requirePatroniFits(o.facts); err != nil {
		return 0, "", err
	}
	if o.Leader == "" {
		return refuse("there is no primary now: see pgha status")
	}
	from = o.facts[o.Leader].Major
	switch {
	case from == to:
		return refuse("the cluster already runs PostgreSQL %d", to)
	case from > to:
		return refuse("PostgreSQL %d cannot be downgraded to %d: to roll back an upgrade, run pgha upgrade postgres --back", from, to)
	case o.Paused:
		return refuse("automatic failover is paused: pgha resume first")
	case o.PendingRequest != "":
		return refuse("Patroni has a pending request for %s: wait until it has finished", o.PendingRequest)
	case o.health != api.Healthy:
		return refuse("the cluster is %s, but must be healthy for an upgrade: %s", o.health, o.verdict)
	}
	if rollbackNode, err = switchover.Decide(o.Observation, ""); err != nil {
		return from, "", err // no replica can retain the rollback data
	}
	names := []string{o.Leader}
	for name := range o.facts {
		if name != o.Leader {
			names = append(names, name)
		}
	}
	slices.Sort(names[1:])
	size := o.facts[o.Leader].Size
	for _, name := range names {
		f := o.facts[name]
		version := f.Installed
		if version == "" {
			version = f.Available
		}
		switch {
		case f.Major != from:
			return refuse("%s has PostgreSQL %d and %s has %d: a cluster runs one major version", o.Leader, from, name, f.Major)
		case f.Release != o.facts[o.Leader].Release:
			return refuse("%s runs %s and %s runs %s: upgrade both to the same release first",
				o.Leader, o.facts[o.Leader].Release, name, f.Release)
		case version == "":
			return refuse("%s's apt has no postgresql-%d: upgrade its system to a release that has it, or add PostgreSQL's own repository (apt.postgresql.org)", name, to)
		case minorOf(version) < minMinorVersion[to]:
			return refuse("%s has PostgreSQL %s, which cannot upgrade this cluster's data: %d.%d or newer is needed",
				name, version, to, minMinorVersion[to])
		case checkPatroniSupport(f.Patroni, to) != nil:
			return refuse("%s: %v", name, checkPatroniSupport(f.Patroni, to))
		case pgbackrest.SupportsPostgres(f.PgBackRest, to) != nil:
			return refuse("%s: %v, so no WAL could be archived: upgrade the package pgbackrest on all data nodes first",
				name, pgbackrest.SupportsPostgres(f.PgBackRest, to))
		case len(f.Missing) > 0:
			return refuse("%s's apt has no %s to replace packages installed for PostgreSQL %d: add a repository that has them, "+
				"or remove the old packages",
				name, strings.Join(f.Missing, ", "), from)
		case f.DataDirProblem != "":
			return refuse("%s cannot create the data directory of PostgreSQL %d: %s", name, to, f.DataDirProblem)
		case name != o.Leader && node.AdmitCopy(f.space(), size, diskuse.Roomy) != nil:
			return refuse("%s lacks free space for a second copy: %s", name, node.AdmitCopy(f.space(), size, diskuse.Roomy))
		case name == o.Leader && f.Free < minFreeBytes:
			return refuse("%s has only %s free on its data disk, and the new version needs %s: free up space",
				name, config.FormatBytes(f.Free), config.FormatBytes(minFreeBytes))
		}
	}
	return from, rollbackNode, nil
}

// minFreeBytes is enough for the new version's catalogs and WAL.
const minFreeBytes = 1 << 30

// step is the action that a request leads to.
type step string

const (
	stepBegin          step = "begin"
	stepWait           step = "wait" // the upgrade continues automatically
	stepDone           step = "done"
	stepRollback       step = "go back"
	stepResumeRollback step = "go on back"
	stepFinish         step = "finish"
)

// decideStep chooses the action for a request in the current phase.
func decideStep(state upgradeState, req api.MajorRequest) (step, error) {
	refuse := func(format string, args ...any) (step, error) {
		return "", cluster.Errorf(cluster.CodeConflict, format, args...)
	}
	actions := 0
	for _, set := range []bool{req.To != 0, req.Back, req.Finish} {
		if set {
			actions++
		}
	}
	if actions != 1 || req.Check && req.To == 0 {
		return "", cluster.Errorf(cluster.CodeBadRequest, "use exactly one of --to VERSION, --back and --finish; --check requires --to")
	}
	if req.Discard && !req.Back {
		return "", cluster.Errorf(cluster.CodeBadRequest, "--discard requires --back")
	}
	upgraded := state.Phase == phaseStart || state.Phase == phaseCopy ||
		state.Phase == phaseAwaitFinish || state.Phase == phasePrepareRollback
	rollingBack := state.Phase == phaseRollbackHalt || state.Phase == phaseRollbackStart || state.Phase == phaseRollbackFollow
	switch {
	case req.Back && upgraded:
		return stepRollback, nil
	case req.Back && state.Phase == phaseRollbackHalt:
		return stepResumeRollback, nil
	case req.Back && rollingBack:
		return stepWait, nil
	case req.Back:
		return refuse("cannot roll back: there was no major upgrade, or pgha upgrade postgres --finish has deleted the old data")
	case rollingBack:
		return refuse("%s is in progress: resume with pgha upgrade postgres --back", *state.status())
	case req.Finish && state.Phase == phaseAwaitFinish:
		return stepFinish, nil
	case req.Finish && upgraded:
		return refuse("not all nodes run PostgreSQL %d yet, so the data of %d is still the second copy: "+
			"wait until they do (pgha status)", state.To, state.From)
	case req.Finish:
		return stepDone, nil
	case upgraded && req.To != state.To:
		return refuse("PostgreSQL %d is still kept for a rollback: delete it with pgha upgrade postgres --finish first", state.From)
	case state.Phase == phaseAwaitFinish:
		return stepDone, nil
	case upgraded:
		return stepWait, nil
	}
	return stepBegin, nil
}

// decideHolder returns the one node that keeps the writes since the upgrade in a rollback. It returns "" if every node must keep its
// copy: a primary that does not serve or answer may have lost its own.
func decideHolder(serving string, facts map[string]Facts) string {
	if _, answers := facts[serving]; !answers {
		return ""
	}
	return serving
}

// decideFinish refuses to delete the old data while that may be the only intact copy.
func decideFinish(state upgradeState, serving string, data api.DataState) error {
	if serving == "" {
		return cluster.Errorf(cluster.CodeConflict, "the data of PostgreSQL %d is kept, because without a primary that of %d cannot be "+
			"checked: follow pgha status, and then repeat the command", state.From, state.To)
	}
	facts := datasafety.Facts{Occasion: datasafety.Cleanup, Node: state.RollbackNode, Primary: serving, PrimaryData: data}
	return datasafety.Decide(facts).Refusal()
}

// decideRollback refuses a rollback if a node could not clone the old data. The holder of [decideHolder] also retains the new version's
// data, unless discard is set. A node without facts is unreachable and clones when it returns.
func decideRollback(state upgradeState, holder string, facts map[string]Facts, discard bool) error {
	size := facts[state.RollbackNode].RetainedSize
	if size == 0 {
		return cluster.Errorf(cluster.CodeConflict, "cannot roll back: %s no longer has intact data of PostgreSQL %d",
			state.RollbackNode, state.From)
	}
	if err := requirePatroniFits(facts); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(facts)) {
		f := facts[name]
		retainsNew := (name == holder || holder == "") && !discard
		if !retainsNew { // its new-version copy is deleted first
			f.Free += f.Size
		}
		switch err := node.AdmitCopy(f.space(), size, diskuse.Low); {
		case err == nil, f.RetainedSize > 0: // such a node follows with its own old data
		case retainsNew:
			return cluster.Errorf(cluster.CodeConflict, "%s lacks free space for the data of both PostgreSQL %d and %d: %s; "+
				"or repeat with --discard, which deletes all writes since the upgrade", name, state.From, state.To, err)
		default:
			return cluster.Errorf(cluster.CodeConflict, "%s lacks free space for the data of PostgreSQL %d: %s", name, state.From, err)
		}
	}
	return nil
}

// decideReplicaCaughtUp fails if a stopped replica is unusable for a rollback.
func decideReplicaCaughtUp(name string, primary, replica HaltResult) error {
	switch {
	case primary.State != "shut down":
		return fmt.Errorf("the primary did not shut down cleanly: %s", primary.State)
	case replica.State != "shut down in recovery":
		return fmt.Errorf("%s did not shut down cleanly: %s", name, replica.State)
	case primary.SystemID == "" || primary.SystemID != replica.SystemID:
		return fmt.Errorf("the data on %s has another system identifier", name)
	case primary.Checkpoint == "" || primary.Checkpoint != replica.Checkpoint:
		return fmt.Errorf("%s stopped at %s and the primary at %s: the replica lacks the last writes",
			name, replica.Checkpoint, primary.Checkpoint)
	}
	return nil
}

// requirePatroniFits refuses to stop Patroni on all nodes if it would not start again on one of them.
func requirePatroniFits(facts map[string]Facts) error {
	for _, name := range slices.Sorted(maps.Keys(facts)) {
		if problem := facts[name].PatroniProblem; problem != "" {
			return cluster.Errorf(cluster.CodeConflict, "%s", problem)
		}
	}
	return nil
}
