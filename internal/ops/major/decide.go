package major

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// The first minor versions that can take data over from a cluster of pgha's, which always
// limits what slots hold back.
var firstMinor = map[int]int{17: 6}

// observation is what decideReady looks at.
type observation struct {
	switchover.Observation
	health  api.Health
	verdict string
	facts   map[string]Facts // by data node
	silent  map[string]error // data nodes that have not told any
	now     course
}

// versionRE finds the parts of a version such as 17.12-0+deb13u1.
var versionRE = regexp.MustCompile(`^(?:\d+:)?(\d+)(?:\.(\d+))?`)

func minorOf(version string) int {
	if f := versionRE.FindStringSubmatch(version); f != nil {
		n, _ := strconv.Atoi(f[2]) // "" is a version that is not out yet
		return n
	}
	return 0
}

// runsOn says why a Patroni does not run this PostgreSQL, or nil.
func runsOn(version string, major int) error {
	v, err := patroni.ParseVersion(version)
	if err != nil {
		return err
	}
	return v.Runs(major)
}

// decideReady refuses an upgrade that could not end well, as far as that can be told without
// trying it. It names the version that runs, and the replica that keeps its data.
func decideReady(o observation, to int) (from int, keeper string, err error) {
	refuse := func(format string, args ...any) (int, string, error) {
		return from, keeper, cluster.Refusal(cluster.CodeConflict, format, args...)
	}
	if err := patroni.SupportedPostgres(to); err != nil || to < 16 {
		return 0, "", cluster.Refusal(cluster.CodeBadRequest, "pgha upgrades to PostgreSQL 16, 17 or 18, and not to %d", to)
	}
	for name, err := range o.silent {
		return refuse("%s cannot be asked what it has: %v", name, err)
	}
	if o.Leader == "" {
		return refuse("there is no primary now: see pgha status")
	}
	from = o.facts[o.Leader].Major
	switch {
	case from == to:
		return refuse("PostgreSQL %d runs already", to)
	case from > to:
		return refuse("PostgreSQL %d runs, and no data goes back to %d by itself: where it came from there, pgha upgrade postgres --back", from, to)
	case o.Paused:
		return refuse("automatic failover is paused: pgha resume first")
	case o.UnderWay != "":
		return refuse("Patroni has been asked for %s already: wait until it is over", o.UnderWay)
	case o.health != api.Healthy:
		return refuse("the cluster is %s, and an upgrade takes a healthy one: %s", o.health, o.verdict)
	}
	if keeper, err = switchover.Decide(o.Observation, ""); err != nil {
		return from, "", err // nobody could keep the data as the way back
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
			return refuse("%s runs %s and %s %s: bring both to the same release first", o.Leader, o.facts[o.Leader].Release, name, f.Release)
		case version == "":
			return refuse("%s's apt has no postgresql-%d: upgrade its system to a release that has it, or add PostgreSQL's own repository (apt.postgresql.org)", name, to)
		case minorOf(version) < firstMinor[to]:
			return refuse("%s has PostgreSQL %s, which cannot take over this cluster's data: %d.%d or newer is needed", name, version, to, firstMinor[to])
		case runsOn(f.Patroni, to) != nil:
			return refuse("%s: %v", name, runsOn(f.Patroni, to))
		case pgbackrest.SupportsPostgres(f.PgBackRest, to) != nil:
			return refuse("%s: %v, so no WAL could be archived: upgrade the package pgbackrest on all data nodes first",
				name, pgbackrest.SupportsPostgres(f.PgBackRest, to))
		case len(f.Missing) > 0:
			return refuse("%s's apt has no %s, which go with packages that are installed for PostgreSQL %d: add a repository that has them, or remove those", name, strings.Join(f.Missing, ", "), from)
		case f.Place != "":
			return refuse("%s has no place for the data of PostgreSQL %d: %s", name, to, f.Place)
		case name != o.Leader && f.Free < size+size/10:
			return refuse("%s has no room for a second copy: it needs %s and has %s: free some", name, config.FormatBytes(size+size/10), config.FormatBytes(f.Free))
		case name == o.Leader && f.Free < needsFree:
			return refuse("%s has only %s left on the disk of its data, and the new version needs %s for its own files: free some", name, config.FormatBytes(f.Free), config.FormatBytes(needsFree))
		}
	}
	return from, keeper, nil
}

// needsFree is more than the new version's own catalogs and WAL take.
const needsFree = 1 << 30

// step is what to do about a wish.
type step string

const (
	stepBegin  step = "begin"
	stepWait   step = "wait" // it goes on by itself
	stepDone   step = "done"
	stepBack   step = "go back"
	stepLeave  step = "go on back"
	stepFinish step = "finish"
)

// decideStep says what a request comes to, by how far the cluster is.
func decideStep(c course, req api.MajorRequest) (step, error) {
	refuse := func(format string, args ...any) (step, error) {
		return "", cluster.Refusal(cluster.CodeConflict, format, args...)
	}
	asked := 0
	for _, is := range []bool{req.To != 0, req.Back, req.Finish} {
		if is {
			asked++
		}
	}
	if asked != 1 || req.Check && req.To == 0 {
		return "", cluster.Refusal(cluster.CodeBadRequest, "ask for one of --to VERSION, --back and --finish; --check goes with --to")
	}
	if req.Discard && !req.Back {
		return "", cluster.Refusal(cluster.CodeBadRequest, "--discard goes with --back")
	}
	up := c.Phase == phaseStart || c.Phase == phaseCopy || c.Phase == phaseKept || c.Phase == phaseTurn
	back := c.Phase == phaseLeave || c.Phase == phaseBack || c.Phase == phaseFollow
	switch {
	case req.Back && up:
		return stepBack, nil
	case req.Back && c.Phase == phaseLeave:
		return stepLeave, nil
	case req.Back && back:
		return stepWait, nil
	case req.Back:
		return refuse("there is no way back to another major version: none was left, or pgha upgrade postgres --finish has removed it")
	case back:
		return refuse("%s is under way: go on with pgha upgrade postgres --back", *c.shown())
	case req.Finish && c.Phase == phaseKept:
		return stepFinish, nil
	case req.Finish && up:
		return refuse("not all nodes run PostgreSQL %d yet, and until they do the data of %d is the second copy: wait for it (pgha status)", c.To, c.From)
	case req.Finish:
		return stepDone, nil
	case up && req.To != c.To:
		return refuse("PostgreSQL %d is kept as the way back: end that with pgha upgrade postgres --finish first", c.From)
	case c.Phase == phaseKept:
		return stepDone, nil
	case up:
		return stepWait, nil
	}
	return stepBegin, nil
}

// decideReturn refuses a way back on which a node could not copy the old data. last is who
// serves the new version: it keeps what was written to that, unless that is discarded. Who has
// not told its facts is away, and copies when it is back.
func decideReturn(c course, last string, facts map[string]Facts, discard bool) error {
	size := facts[c.Keeper].Kept
	if size == 0 {
		return cluster.Refusal(cluster.CodeConflict, "%s has no whole data of PostgreSQL %d any more: there is no way back", c.Keeper, c.From)
	}
	need := size + size/10
	for _, name := range slices.Sorted(maps.Keys(facts)) {
		f := facts[name]
		keeps := name == last && !discard
		switch {
		case f.Kept > 0: // it follows with that
		case keeps && f.Free < need:
			return cluster.Refusal(cluster.CodeConflict, "%s has no room for the data of PostgreSQL %d beside what was written to %d: it needs %s and has %s: free some, or repeat with --discard, which deletes what was written since",
				name, c.From, c.To, config.FormatBytes(need), config.FormatBytes(f.Free))
		case !keeps && f.Free+f.Size < need: // its copy of the new version goes first
			return cluster.Refusal(cluster.CodeConflict, "%s has no room for the data of PostgreSQL %d: it needs %s and has %s: free some", name, c.From, config.FormatBytes(need), config.FormatBytes(f.Free+f.Size))
		}
	}
	return nil
}

// decideEqual says why a replica that has stopped could not be the way back, or nil.
func decideEqual(name string, primary, replica Halted) error {
	switch {
	case primary.State != "shut down":
		return fmt.Errorf("the primary has not stopped in order: %s", primary.State)
	case replica.State != "shut down in recovery":
		return fmt.Errorf("%s has not stopped in order: %s", name, replica.State)
	case primary.SystemID == "" || primary.SystemID != replica.SystemID:
		return fmt.Errorf("%s has the data of another system", name)
	case primary.Checkpoint == "" || primary.Checkpoint != replica.Checkpoint:
		return fmt.Errorf("%s has stopped at %s, and the primary at %s: it lacks what was written last", name, replica.Checkpoint, primary.Checkpoint)
	}
	return nil
}
