//go:build full && extended

package lifetime

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
)

// The run of make test-extended: a restore in place, its undo, and a restore to a point on the abandoned timeline.
// It also changes a time zone and puts the primary's clock ahead.
const defaultSeed, defaultSteps = 234, 3

// bin is the binary under test.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	clustertest.UseRealDisks()
	clustertest.UseOwnClocks()
	os.Exit(clustertest.Main(m, &bin))
}

// TestLifetime runs PGHA_SEEDS seeds from PGHA_SEED on, each with PGHA_STEPS steps on a new cluster.
// PGHA_PROBES is the number of times in the restorable range that are restored between two steps.
func TestLifetime(t *testing.T) {
	first := clustertest.EnvInt(t, "PGHA_SEED", defaultSeed, 1)
	steps := clustertest.EnvInt(t, "PGHA_STEPS", defaultSteps, minSteps)
	probes := clustertest.EnvInt(t, "PGHA_PROBES", 1, 0)
	for i := range clustertest.EnvInt(t, "PGHA_SEEDS", 1, 1) {
		seed := first + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := &run{model: newModel(), versions: map[string]fixtureVersion{}, restorePoints: map[int]target{}, settings: map[string]int{}}
			t.Cleanup(func() { // registered first, so that it prints after the hosts' logs
				if t.Failed() {
					t.Logf("seed %d failed after these steps:\n%s\nTo repeat: make lifetime SEEDS=1 SEED=%d STEPS=%d PROBES=%d",
						seed, strings.Join(r.journal, "\n"), seed, steps, probes)
				}
			})
			r.execute(t, newPlan(uint64(seed), steps), probes)
		})
	}
}

// run is the cluster and the history of one seed.
type run struct {
	*clustertest.Cluster
	model         *model
	writer        *writer                   // nil while the database is idle
	versions      map[string]fixtureVersion // of the fixture, by the checksum of its orders
	version       fixtureVersion            // on the primary
	stepStarts    []time.Time
	restorePoints map[int]target // by step
	settings      map[string]int // the PostgreSQL parameters that steps have set
	wrongClock    []period
	keyFile       string
	journal       []string
}

func (r *run) execute(t *testing.T, p plan, probes int) {
	r.createCluster(t, p.localBackups)
	for i, s := range p.steps {
		r.logf(t, "step %d: %s", i, s)
		r.stepStarts = append(r.stepStarts, time.Now())
		r.startWrites(t)
		r.changeFixture(t, 20)
		r.disturb(t, s)
		r.runSiteAction(t, s, probes)
		if s.idle {
			r.stopWrites()
		}
		r.runAction(t, s)
		r.AwaitHealthy(t)
		r.startWrites(t)
		if s.hasRestorePoint {
			r.restorePoints[i] = r.createRestorePoint(t, s.host, fmt.Sprintf("step %d's end", i))
		}
		r.checkPrimary(t)
		if i == len(p.steps)-1 {
			r.checkRange(t, s, 3)
		} else if i > 0 {
			r.checkRange(t, s, probes)
		}
		if t.Failed() {
			return
		}
	}
	r.checkNoFalseAlarm(t)
}

// checkNoFalseAlarm relies on the test's disks being healthy.
func (r *run) checkNoFalseAlarm(t *testing.T) {
	r.pgha(t, "n1", "doctor", "--data")
	said := r.pgha(t, "n1", "events") + r.pgha(t, "n1", "backup", "list")
	for _, alarm := range []string{"data is damaged", "suspect"} {
		if strings.Contains(strings.ToLower(said), alarm) {
			t.Errorf("pgha says %q:\n%s", alarm, said)
		}
	}
	// A forced site move loses commits, which are rightly kept.
	if kept := r.AwaitHealthy(t).Conditions.With(api.CodeDataKept); len(kept) > 0 && r.Host(remoteHost) == nil {
		t.Errorf("a needless copy is kept: %v", kept)
	}
}

func (r *run) createCluster(t *testing.T, localBackups bool) {
	r.logf(t, "create the cluster")
	enableArgs := []string{"backup", "on", "--yes", "--at", clustertest.DistantBackupTime()}
	if !localBackups {
		enableArgs = append(enableArgs, "file://"+clustertest.RepositoryDir(t))
	}
	r.Cluster = clustertest.NewEmpty(t, bin)
	t.Cleanup(r.stopWrites)
	r.CreateWithFixture(t, clustertest.TolerantProfile)
	r.Query(t, "n1", "ALTER TABLE t ADD server_start timestamptz DEFAULT pg_postmaster_start_time()")
	r.version.fixture = r.Fixture
	r.changeFixture(t, 20)
	r.pgha(t, "n1", enableArgs...)
	r.AwaitRestorable(t, "n1")
	if !localBackups {
		r.keyFile = r.RecoveryKeyFile(t, "n1")
	}
}

// logf logs a line, and keeps it for the summary of a failure.
func (r *run) logf(t *testing.T, format string, args ...any) {
	t.Helper()
	line := time.Now().UTC().Format("15:04:05.000 ") + fmt.Sprintf(format, args...)
	r.journal = append(r.journal, line)
	t.Log(line)
}

// pgha logs and runs a command that must succeed.
func (r *run) pgha(t *testing.T, host string, args ...string) string {
	t.Helper()
	r.logf(t, "  %s: pgha %q", host, args)
	return r.MustRun(t, host, args...)
}

// checkPrimary checks that the primary has all commits of the current branch, and the current settings.
func (r *run) checkPrimary(t *testing.T) {
	got, v := r.readState(t, safety.LostCommits, "n1")
	if err := r.model.check(got, finalState(r.model.currentBranch())); err != nil {
		safety.LostCommits.Fatalf(t, "the primary: %v", err)
	}
	v.fixture.Check(t, safety.LostCommits, "n1")
	for name, want := range r.settings {
		if got := r.Query(t, "n1", "SELECT setting FROM pg_settings WHERE name = '"+name+"'"); got != strconv.Itoa(want) {
			t.Errorf("%s is %s, want %d", name, got, want)
		}
	}
}

// restorableRange returns the range that status reports.
func (r *run) restorableRange(t *testing.T, host string) (from, to time.Time) {
	b := r.AwaitStatus(t, host, "a restorable range", func(s api.Status) bool {
		return s.Backups != nil && !s.Backups.From.IsZero() && !s.Backups.To.IsZero() && time.Now().After(s.Backups.From)
	}).Backups
	r.logf(t, "  %s: restorable from %s to %s", host, formatTimestamp(b.From), formatTimestamp(b.To))
	if b.To.Before(b.From) || b.To.After(time.Now()) {
		t.Fatal("the restorable range ends before its start, or in the future")
	}
	return b.From, b.To
}

// checkRange restores the start, an inner point and the end of the restorable range. If probes is less than three, it rotates
// through these times, and the others get a dry run.
func (r *run) checkRange(t *testing.T, s step, probes int) {
	from, to := r.restorableRange(t, s.host)
	times := []time.Time{to, interpolate(from, to, s.fraction), from}
	if from.Equal(to) {
		times = times[:1]
	}
	for i, at := range times {
		if (i+len(r.stepStarts))%len(times) < probes {
			r.restoreSideInstance(t, s.host, r.timeTarget(at))
		} else {
			r.pgha(t, s.host, "restore", "--beside", "--to", formatTimestamp(at), "--dry-run")
		}
	}
}

func interpolate(from, to time.Time, fraction float64) time.Time {
	return from.Add(time.Duration(fraction * float64(to.Sub(from)))).Truncate(time.Microsecond)
}
