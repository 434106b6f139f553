//go:build full

package faults

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	busyQueries = 200
	// busyDuration is longer than Patroni's lease.
	busyDuration = 75 * time.Second
)

// These faults starve other tests, so none is quick. They need two CPUs.
var cpuFaults = []fault{
	{
		name: "cpu-saturated", description: "200 CPU-bound queries on the primary's one core, with the machine's autogroup setting",
		expect: expectNoFailover, maxGap: waitTimeout,
		script: func(r *trial) {
			r.allowBusyQueries()
			r.must(r.saturateCPU(r.primary, readWritePort, busyDuration)())
		},
	},
	{
		name: "cpu-saturated-cgroup", description: "the same in a control group, where autogroups have no effect",
		expect: expectNoFailover, maxGap: waitTimeout,
		script: func(r *trial) {
			r.allowBusyQueries()
			undo, err := r.Host(r.primary).LimitCPU(1)
			r.must(err)
			defer func() { r.must(undo()) }()
			r.must(r.saturateCPU(r.primary, readWritePort, busyDuration)())
		},
	},
	{
		name: "cpu-saturated-replica", description: "the primary's host loses power while 200 queries run on the replica's one core",
		expect: expectFailover, maxGap: waitTimeout,
		inject: func(r *trial) func() {
			r.allowBusyQueries()
			waitQueries := r.saturateCPU(r.replica, readWritePort+1, 2*waitTimeout)
			r.holdFault(20 * time.Second)
			r.powerOff(r.primary)
			return func() {
				r.Logf("the queries ended with: %v", waitQueries())
				r.powerOn(r.primary)
			}
		},
	},
}

// allowBusyQueries raises max_connections and restarts the trial.
func (r *trial) allowBusyQueries() {
	r.stopClients()
	r.configure(r.primary, "set", "--restart", fmt.Sprint("postgresql.max_connections=", 2*busyQueries))
	restarted := r.startTrial(r.T, r.seed)
	// The default clients time out within seconds, and their reconnects would be most of the load.
	restarted.stopClients()
	*r = *restarted
	r.Cleanup(r.stopClients) // before the new captures end
	for _, host := range dataHosts {
		target := r.mustTarget(host, readWritePort, r.Lab.Dial)
		target.Timeout = 30 * time.Second
		r.startClient("patient client of "+host, target)
	}
	r.waitForAllClients(r.history.Now())
}

// saturateCPU pins a host to a dedicated CPU and starts the busy queries there. The returned function waits for them to finish.
func (r *trial) saturateCPU(host string, port uint16, d time.Duration) (wait func() error) {
	var conns []*pgx.Conn
	for range busyQueries {
		conn, err := pgx.ConnectConfig(r.Context(), r.mustTarget(host, port, r.Lab.Dial).Config)
		r.must(err)
		_, err = conn.Exec(r.Context(), "SET statement_timeout = 0; SET default_transaction_isolation = 'read committed'")
		r.must(err)
		conns = append(conns, conn)
	}
	var allowed unix.CPUSet
	r.must(unix.SchedGetaffinity(0, &allowed))
	all, others := fmt.Sprint("0-", allowed.Count()-1), fmt.Sprint("1-", allowed.Count()-1)
	for _, h := range hosts {
		r.pinToCPUs(h, others)
		r.Cleanup(func() { r.pinToCPUs(h, all) })
	}
	r.pinToCPUs(host, "0")
	r.injectedAt = r.history.Now()
	start := time.Now().Add(3 * time.Second)
	query := fmt.Sprintf("DO 'BEGIN PERFORM pg_sleep_until(to_timestamp(%d)); WHILE clock_timestamp() < to_timestamp(%d) LOOP END LOOP; END'",
		start.Unix(), start.Add(d).Unix())
	var queries errgroup.Group
	for _, conn := range conns {
		queries.Go(func() error {
			defer func() { _ = conn.Close(r.Context()) }()
			_, err := conn.Exec(r.Context(), query)
			return err
		})
	}
	return queries.Wait
}

func (r *trial) pinToCPUs(host, cpus string) {
	procs, err := r.Host(host).Processes()
	r.must(err)
	for _, p := range procs {
		if err := exec.CommandContext(context.Background(), "taskset", "-apc", cpus, strconv.Itoa(p.PID)).Run(); isDaemon(p) {
			r.must(err) // other processes may have exited
		}
	}
}
