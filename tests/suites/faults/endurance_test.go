//go:build full && extended

package faults

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"pgha/internal/base/procstat"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/must"
)

// survivableFaults end no daemon, so whatever a daemon leaks in them adds up.
var survivableFaults = []string{"link-silent", "patroni-killed", "postgres-killed", "triangle", "quorum-lost", "disk-stalled-1"}

// routineWork is what an operator and a monitoring system do to a healthy cluster.
var routineWork = fault{
	name: "routine-work", expect: expectFailover, maxGap: maxFailoverGap,
	script: func(r *trial) {
		for _, command := range [][]string{
			{"backup", "now"}, {"backup", "check", "--now"}, {"doctor", "--data"}, {"events"}, {"logs", "--all-nodes"},
			{"config", "set", "--yes", "postgresql.work_mem=5MB"}, {"config", "unset", "--yes", "postgresql.work_mem"},
			{"switchover", "--yes"},
		} {
			_, err := r.Pgha(timeoutContext(r.T, waitTimeout), r.primary, command...)
			r.must(err)
		}
		r.waitForWriteOn(r.replica)
	},
}

// daemonUsage is one reading of a daemon.
type daemonUsage struct {
	pid, privateMB, descriptors int
}

// TestEndurance repeats faults and routine work on the same three daemons for PGHA_MINUTES, and at least twice. It logs their memory and
// their file descriptors after each trial, and fails if these grow.
func TestEndurance(t *testing.T) {
	end := time.Now().Add(time.Duration(clustertest.EnvInt(t, "PGHA_MINUTES", 0, 0)) * time.Minute)
	work := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !slices.Contains(survivableFaults, f.name) })
	work = append(work, routineWork)
	s := newSeries(t, 1)
	s.ensureCluster(t)
	store := "file://" + clustertest.RepositoryDir(t)
	_, err := s.cluster.Pgha(timeoutContext(t, waitTimeout), "n1", "backup", "on", "--yes", store)
	must.Succeed(t, err)

	readings := map[string][]daemonUsage{}
	for round := 0; round < 2 || time.Now().Before(end); round++ {
		for _, f := range work {
			s.runRound(t, round, []fault{f})
			if t.Failed() {
				return
			}
			line := time.Now().Format(time.TimeOnly)
			for _, host := range hosts {
				usage := s.cluster.readDaemonUsage(t, host)
				readings[host] = append(readings[host], usage)
				line += fmt.Sprintf("; %s: %d MB, %d descriptors", host, usage.privateMB, usage.descriptors)
			}
			t.Log(line)
		}
	}
	for _, host := range hosts {
		checkNoGrowth(t, host, readings[host][len(work)-1:]) // the first round fills the caches and the pools
	}
}

func (c *cluster) readDaemonUsage(t *testing.T, host string) daemonUsage {
	processes, err := c.Host(host).Processes()
	must.Succeed(t, err)
	i := slices.IndexFunc(processes, isDaemon)
	if i < 0 {
		t.Fatalf("%s has no daemon", host)
	}
	pid := processes[i].PID
	usage, err := procstat.ReadUsage(pid, 0)
	must.Succeed(t, err)
	descriptors, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	must.Succeed(t, err)
	return daemonUsage{pid: pid, privateMB: int((usage.Memory - usage.Shared) >> 20), descriptors: len(descriptors)}
}

// checkNoGrowth compares the lowest reading of the last quarter with the highest of the first. Garbage and sessions come and go, but a
// leak raises every reading.
func checkNoGrowth(t *testing.T, host string, readings []daemonUsage) {
	if readings[0].pid != readings[len(readings)-1].pid {
		t.Errorf("the daemon of %s has restarted, so its readings prove nothing", host)
	}
	quarter := len(readings) / 4
	for _, figure := range []struct {
		unit      string
		tolerance int
		of        func(daemonUsage) int
	}{
		{"MB", 20, func(u daemonUsage) int { return u.privateMB }},
		{"descriptors", 10, func(u daemonUsage) int { return u.descriptors }},
	} {
		var values []int
		for _, reading := range readings {
			values = append(values, figure.of(reading))
		}
		first, last := values[:quarter], values[len(values)-quarter:]
		t.Logf("%s: %d to %d %s in the first quarter, %d to %d in the last",
			host, slices.Min(first), slices.Max(first), figure.unit, slices.Min(last), slices.Max(last))
		if slices.Min(last) > slices.Max(first)+figure.tolerance {
			t.Errorf("the daemon of %s has grown by more than %d %s", host, figure.tolerance, figure.unit)
		}
	}
}
