package recovery

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/pgbackrest"
)

// repositoryView is what a node knows of its backup repository before it starts a generation. The zero value has no repository.
type repositoryView struct {
	end       pgdata.WALEnd // of this node; zero without usable data
	isRunning bool          // this node's PostgreSQL
	isWriter  bool          // this node is the primary

	store    pgbackrest.Runner
	repo     int
	external bool
	problem  string // why the repository cannot be read, or ""
	archive  string // of the last backup, or ""
	listed   pgbackrest.Archive
	listedAt time.Time
	later    selffence.Generation // has replaced this node's generation, or zero
	comparison
}

// comparison is how the archive continues this node's WAL.
type comparison struct {
	newer pgbackrest.Continuation
	// skipped says why the two could not be compared at all, or is "".
	skipped string
	// fetchProblem says why the file that would show whether this node can replay newer is unreadable, or is "".
	fetchProblem string
}

func (v repositoryView) isRestorable() bool { return v.problem == "" && v.archive != "" }
func (v repositoryView) isAhead() bool      { return v.newer.Timeline != 0 }

// uncheckedReason says why the repository may have newer commits that this node has not seen, or returns "".
func (v repositoryView) uncheckedReason() string {
	if v.external && v.archive == "" {
		return cmp.Or(v.problem, "it shows no backup")
	}
	return cmp.Or(v.problem, v.skipped)
}

func (v repositoryView) needsWatch(choice api.RepositoryChoice) bool {
	return v.external && v.isRestorable() && !v.isWriter && !choice.TakeOver
}

// highestOwnTimeline keeps a replay off the timelines of an overruled generation.
func (v repositoryView) highestOwnTimeline() uint32 {
	if v.later.Number == 0 {
		return math.MaxUint32
	}
	own := v.end.Timeline
	highest := own
	for s, at := range v.listed.Segments {
		if at.Before(v.later.At) && s.Timeline < own+timelinesPerSide/2 { // a recovery skips more timelines than failovers take
			highest = max(highest, s.Timeline)
		}
	}
	return highest
}

// decideRepository returns the reason why the repository forbids a new generation, or "". Accepting the loss of unarchived
// commits lifts neither refusal, because these commits still exist.
func decideRepository(v repositoryView, choice api.RepositoryChoice) string {
	switch {
	case v.later.Number != 0 && !choice.Overrule:
		return fmt.Sprintf("the backup repository has the later %s. To replace it and lose its commits: --overrule. "+
			"To keep them, or to test a cloned VM, see pgha help vm-backups", v.laterText())
	case v.fetchProblem != "" && !choice.NoReplay:
		return fmt.Sprintf("%s. Repeat the command when the repository is readable. "+
			"To give up its commits until %s: --allow-data-loss --no-replay", v.brokenText(), formatTime(v.newer.Until))
	}
	return ""
}

// decideTookOver returns [selffence.Generation.TookOver] for an archive that seems idle. A long pause may only mean that a test copy's
// clock is ahead. It needs no claim, because the former cluster finds a real one in its own WAL.
func decideTookOver(choice api.RepositoryChoice, pause time.Duration) bool {
	return choice.Overrule || pause <= pgbackrest.MaxPause+time.Minute
}

// dataStep is what happens to the node's data before the generation starts.
type dataStep struct {
	fork   bool // it takes a new timeline without crash recovery
	replay bool // after it has replayed the archive
	// leavesArchive means that the newest backups may not lead to the new timeline.
	leavesArchive bool
}

func decideDataStep(v repositoryView, choice api.RepositoryChoice) dataStep {
	if v.end.LSN == 0 {
		return dataStep{}
	}
	// A node that has not run since its boot may come from a snapshot, so an unreadable archive may be ahead.
	mayBeBehind := v.external && !v.isRestorable() && !v.isRunning
	s := dataStep{fork: v.isAhead() || mayBeBehind, replay: v.newer.Files > 0 && !choice.NoReplay}
	s.leavesArchive = s.fork && !s.replay || v.newer.Broken || v.later.Number != 0
	return s
}

// correct withdraws the claim that a node has every commit if the archive shows that the cluster went on without it, or
// cannot rule that out. Status, the plans and the guards all use its result.
func (v repositoryView) correct(commits node.CommitCoverage) node.CommitCoverage {
	switch unchecked := v.uncheckedReason(); {
	case v.isAhead():
		commits.Text += "; the archive has newer commits, until " + formatTime(v.newer.Until)
		if v.newer.Broken {
			commits.Text += ", and " + v.brokenText()
		}
	case commits.Complete && unchecked != "" && !v.isWriter:
		commits.Text += "; the backup repository could not be checked for newer commits" + api.Paren(unchecked)
	default:
		return commits
	}
	commits.Complete = false
	return commits
}

// describe returns the lines of the plan.
func (v repositoryView) describe(choice api.RepositoryChoice, now time.Time) (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	if v.later.Number != 0 {
		add("Overruled: %s. All its commits are lost, and its nodes stop when they learn of this.", v.laterText())
	}
	switch {
	case v.newer.Files > 0 && choice.NoReplay:
		add("Archive: its newer commits, until %s, are not replayed, and are lost to the cluster.", formatTime(v.newer.Until))
	case v.newer.Files > 0:
		add("Archive: its newer commits are replayed, until %s (%s of WAL); later ones are lost. To decline them: --no-replay.",
			formatTime(v.newer.Reaches), config.FormatBytes(uint64(v.newer.Files)*v.end.SegmentSize))
	}
	if v.newer.Broken {
		add("Archive: %s. A restore to a time can bring them back afterwards.", v.brokenText())
	}
	if v.isAhead() {
		add("Subscriptions are disabled, because their publishers may be ahead.")
	}
	if v.skipped != "" {
		add("Archive: any newer commits there are not replayed, because %s.", v.skipped)
	}
	switch {
	case v.skipped == "" && v.uncheckedReason() != "":
		add("Repository: %s. Any newer commits there are not replayed, and a cluster that still runs goes unnoticed. "+
			"Do not continue on a cloned VM: pgha help vm-backups.", v.uncheckedReason())
	case v.needsWatch(choice) && now.Sub(v.listed.LastWrite()) < pgbackrest.IdleTimeout:
		add("Repository: its last write was at %s. pgha watches it for up to two minutes, and refuses if another node still writes. "+
			"To skip that: --take-over.", formatTime(v.listed.LastWrite()))
	}
	if v.external && choice.TakeOver {
		add("Takeover: a cluster that still writes to the repository stops when it finds this generation. Its further commits are lost.")
	}
	return lines
}

func (v repositoryView) laterText() string {
	return fmt.Sprintf("generation %d, which %s began at %s", v.later.Number, v.later.By, formatTime(v.later.At))
}

func (v repositoryView) brokenText() string {
	if v.fetchProblem != "" {
		return "whether this node can replay the archived commits could not be checked" + api.Paren(v.fetchProblem)
	}
	return "this node cannot replay the archived commits, because its data has diverged or WAL is missing"
}

func formatTime(t time.Time) string { return t.Local().Format(time.DateTime) }
