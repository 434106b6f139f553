//go:build full && extended

package lifetime

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

// period is a time in which the primary's clock was wrong. Correctly dated commits follow its start and precede its end.
type period struct{ start, end time.Time }

func (r *run) disturb(t *testing.T, s step) {
	d := s.disturbance
	if d.action == "" {
		return
	}
	primary := r.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	oldest, _ := r.restorableRange(t, primary)
	switch d.action {
	case zoneChange:
		clustertest.Must(t, r.Host(s.host).SetTimeZone(d.zone))
		clustertest.Must(t, r.backUp(t, s.host, true))
	case diskSpike:
		r.spikeDisk(t, primary, d.severe)
	default:
		hosts := map[string]string{"primary": primary, "replica": replica, "witness": "witness"}
		r.stepClock(t, hosts[d.role], d.offset(), d.role == "primary")
	}
	r.AwaitHealthy(t)
	r.AwaitStatus(t, primary, "the former start of the restorable range", func(s api.Status) bool {
		return s.Backups != nil && !s.Backups.From.IsZero() && !s.Backups.From.After(oldest)
	})
	r.startWrites(t)
}

// commitsUnderWrongClock makes the period long enough for the daemons' periodic work to see the wrong time.
const commitsUnderWrongClock = 100

// stepClock gives a host a wrong clock during writes and a full backup, and corrects it.
func (r *run) stepClock(t *testing.T, host string, offset time.Duration, isPrimary bool) {
	observer := "n1"
	if host == observer {
		observer = "n2"
	}
	start := time.Now()
	r.AwaitCommit(t, r.writer.Writer)
	r.logf(t, "  set the clock of %s by %s", host, offset)
	clustertest.Must(t, r.Host(host).SetClock(offset))
	r.AwaitCondition(t, observer, api.CodeClockWrong, host)
	during := time.Now()
	for range commitsUnderWrongClock {
		r.AwaitCommit(t, r.writer.Writer)
	}
	err := r.backUp(t, observer, true)
	r.logf(t, "  a full backup meanwhile: %v", err)
	if err != nil && !strings.Contains(err.Error(), "clock") {
		t.Error("the backup has failed without naming the clock")
	}
	r.logf(t, "  correct the clock of %s", host)
	clustertest.Must(t, r.Host(host).SetClock(0))
	r.AwaitHealthy(t)
	r.AwaitCommit(t, r.writer.Writer)
	if !isPrimary {
		return
	}
	end := time.Now()
	r.wrongClock = append(r.wrongClock, period{start, end})
	r.AwaitCommit(t, r.writer.Writer)
	r.stopWrites()
	r.restoreSideInstance(t, observer, r.timeTarget(end))
	r.restoreMisdatedTime(t, observer, during)
}

// avoidWrongClock moves a time out of the periods for which the WAL has no true dates.
func (r *run) avoidWrongClock(at time.Time) time.Time {
	for _, p := range r.wrongClock {
		if at.After(p.start) && at.Before(p.end) {
			return p.start
		}
	}
	return at
}

var offeredPosition = regexp.MustCompile(`--to (lsn:\S+)`)

// restoreMisdatedTime accepts the exact state, or a refusal whose first position lies between the step and that time.
func (r *run) restoreMisdatedTime(t *testing.T, host string, at time.Time) {
	goal := target{formatTimestamp(at), r.model.statesAt(at)}
	out, err := r.Pgha(clustertest.Within(t, clustertest.Timeout), host, "restore", "--beside", "--to", goal.to, "--json")
	r.logf(t, "  a restore to %s, when the clock was wrong: %v", goal.to, err)
	if err == nil {
		r.checkSideInstance(t, host, out, goal)
		return
	}
	offer := offeredPosition.FindStringSubmatch(err.Error())
	if offer == nil {
		t.Fatal("the refusal offers no position")
	}
	latest := at.Add(5 * time.Second) // the largest error of a measured offset
	r.restoreSideInstance(t, host, target{offer[1], []state{{r.model.currentBranch(), r.avoidWrongClock(at), latest}}})
}

// spillSQL holds a temporary file of spillMB for some seconds.
const (
	spillMB  = 400
	spillSQL = `WITH spill AS MATERIALIZED (SELECT repeat('x', 1 << 20) || i AS filler FROM generate_series(1, %d) i)
		SELECT pg_sleep(least(%d, count(filler))) FROM spill`
)

// spikeDisk lets a query's temporary file take the disk past 85 %, which the query must survive, or past 92 %, which must cancel it.
func (r *run) spikeDisk(t *testing.T, host string, severe bool) {
	freePercent, seconds := int64(15), 15
	if severe {
		freePercent, seconds = 8, 90
	}
	var disk unix.Statfs_t
	clustertest.Must(t, unix.Statfs(r.Host(host).Path(lab.RootDisk), &disk))
	capacity := int64(disk.Blocks-disk.Bfree+disk.Bavail) * disk.Bsize
	free := capacity*freePercent/100 + spillMB<<20*3/4
	const ballast = lab.RootDisk + "/ballast"
	_, err := r.Host(host).Run(t.Context(), "fallocate", "--length", fmt.Sprint(int64(disk.Bavail)*disk.Bsize-free), ballast)
	clustertest.Must(t, err)
	_, err = r.Pgha(clustertest.Within(t, clustertest.Timeout), host, "psql", "-Xc", fmt.Sprintf(spillSQL, spillMB, seconds))
	r.logf(t, "  a query with a temporary file: %v", err)
	clustertest.Must(t, os.Remove(r.Host(host).Path(ballast)))
	clustertest.Must(t, r.Host(host).Sync())
	if !severe {
		clustertest.Must(t, err)
	} else if err == nil || !strings.Contains(err.Error(), "canceling statement") {
		t.Error("the query was not cancelled")
	}
}
