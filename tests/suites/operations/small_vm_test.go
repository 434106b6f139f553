//go:build full && extended

package operations

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// The smallest VMs of docs/reference/requirements.md. The kernel, the operating system and the programs' own files get 384 MB of a data
// node's 1 GB, and 320 MB of the witness's 512 MB.
const (
	smallNodeMemory, smallWitnessMemory = 640 << 20, 192 << 20
	// smallNodeRAM is the most that Linux reports on a VM with 1 GB. pgha sizes PostgreSQL for it.
	smallNodeRAM, smallNodeBuffersMB = "980MB", 245
	// smallVMScale gives pgbench's tables 2 GB.
	smallVMScale   = 140
	smallVMClients = 20
	// smallVMTimeout bounds a step that reads or copies the whole database.
	smallVMTimeout = 20 * time.Minute
)

// balancesSQL reads every row of pgbench's tables. Each transaction adds the same amount to an account and to a branch.
const balancesSQL = "SELECT count(*), sum(abalance) - (SELECT sum(bbalance) FROM pgbench_branches) FROM pgbench_accounts"

type smallVMs struct {
	*clustertest.Cluster
	memory map[string]*lab.Memory
}

// TestSmallVMs runs the work that needs the most memory, under load, on a database that is three times as large as a node's memory.
func TestSmallVMs(t *testing.T) {
	v := newSmallVMs(t)
	v.EnableBackups(t)
	v.step(t, "a bulk load", func(t *testing.T) {
		ctx := clustertest.Within(t, smallVMTimeout)
		must.Succeed(t, v.pgbench(ctx, "n1", "--initialize", "--quiet", fmt.Sprint("--scale=", smallVMScale)))
		// A bulk load uses only a few of the shared buffers. A primary that has served for a while has all of them in its memory.
		v.Query(t, "n1", "CREATE EXTENSION pg_prewarm; SELECT pg_prewarm('pgbench_accounts_pkey')", "-d", testbed.AppDatabase)
		if used, err := v.memory["n1"].Used(); used < smallNodeBuffersMB<<20 {
			t.Fatalf("the limit of n1 covers only %d MB, which is less than its shared buffers; error: %v", used>>20, err)
		}
	})
	v.stepWithClients(t, "a backup", func(t *testing.T) { v.run(t, "n1", "backup", "now", "--full") })
	v.stepWithClients(t, "the restore check", v.checkRestore)
	v.stepWithClients(t, "a verification", func(t *testing.T) { v.run(t, "n1", "doctor", "--data") })
	v.stepWithClients(t, "a reinit", func(t *testing.T) { v.run(t, "n1", "reinit", "--yes", "--discard", "n2") })
	v.step(t, "a failover", v.failOver)
	for _, host := range []string{"n1", "n2"} {
		want := fmt.Sprintf("%d|0", smallVMScale*100_000)
		v.CheckData(t, safety.LostCommits, host, balancesSQL, want, "--node", host, "-d", testbed.AppDatabase)
	}
}

func newSmallVMs(t *testing.T) *smallVMs {
	v := &smallVMs{Cluster: clustertest.NewEmpty(t, bin), memory: map[string]*lab.Memory{}}
	ctx := clustertest.Within(t, 2*waitTimeout)
	must.Succeed(t, v.AddHosts(ctx, "n1", "n2", "witness"))
	for host, size := range map[string]int64{"n1": smallNodeMemory, "n2": smallNodeMemory, "witness": smallWitnessMemory} {
		memory, err := v.Host(host).SetMemorySize(size)
		must.Succeed(t, err)
		t.Cleanup(func() { must.Succeed(t, memory.Close()) })
		v.memory[host] = memory
	}
	v.Settings = clustertest.FixtureSettings()
	first, err := v.Init(ctx, "n1", "--memory", smallNodeRAM, clustertest.TolerantProfile)
	must.Succeed(t, err)
	v.MustJoin(t, "n2", first.Data.Token, "--memory", smallNodeRAM)
	v.MustJoin(t, "witness", first.Witness.Token, "--witness")
	v.AwaitHealthy(t)
	must.Succeed(t, v.CreateApp(ctx, "n1"))
	v.Fixture = clustertest.LoadFixture(t, v.Bed, bin)
	return v
}

// step runs one piece of work while a client writes, logs each host's peak memory, and ends the test if a process was killed.
func (v *smallVMs) step(t *testing.T, name string, work func(*testing.T)) {
	passed := t.Run(name, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		peaks := make(chan map[string]int64)
		go func() { peaks <- v.watchMemory(ctx) }()
		defer func() {
			stop()
			t.Logf("peak memory in MB: %v", <-peaks)
			v.checkNothingKilled(t)
		}()
		v.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) { work(t) })
	})
	if !passed {
		t.FailNow()
	}
}

func (v *smallVMs) stepWithClients(t *testing.T, name string, work func(*testing.T)) {
	v.step(t, name, func(t *testing.T) {
		stop := v.startClients(t, "n1")
		work(t)
		if err := stop(); err != nil {
			t.Errorf("the clients ended early: %v", err)
		}
	})
}

// startClients returns a function that stops the clients. That returns an error if they had ended by themselves.
func (v *smallVMs) startClients(t *testing.T, host string) (stop func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		err := v.pgbench(ctx, host, "--no-vacuum", fmt.Sprint("--client=", smallVMClients), "--rate=50", "--time=86400")
		if ctx.Err() != nil {
			err = nil
		}
		ended <- err
	}()
	v.awaitClients(t, host)
	return func() error {
		cancel()
		return <-ended
	}
}

func (v *smallVMs) awaitClients(t *testing.T, host string) {
	const countSQL = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench' AND query <> ''"
	clustertest.AwaitTrue(t, "the clients' sessions", func() bool { return v.Query(t, host, countSQL) == fmt.Sprint(smallVMClients) })
}

// pgbench runs outside the hosts, and so uses none of their memory.
func (v *smallVMs) pgbench(ctx context.Context, host string, args ...string) error {
	server := fmt.Sprintf("host=%s user=%s password=%s dbname=%s", v.Addr(host), testbed.AppUser, testbed.AppPassword, testbed.AppDatabase)
	out, err := v.Lab.Command(ctx, "pgbench", append(args, server)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("pgbench: %w: %s", err, out)
	}
	return nil
}

func (v *smallVMs) run(t *testing.T, host string, args ...string) string {
	out, err := v.Pgha(clustertest.Within(t, smallVMTimeout), host, args...)
	if err != nil {
		t.Fatalf("pgha %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (v *smallVMs) checkRestore(t *testing.T) {
	var result api.RestoreCheck
	clustertest.Decode(t, v.run(t, "n1", "backup", "check", "--now", "--json"), &result)
	if reason := result.Problem + result.FilesOnly; reason != "" {
		t.Errorf("no copy was restored and read: %s", reason)
	}
}

func (v *smallVMs) failOver(t *testing.T) {
	stopOld := v.startClients(t, "n1")
	must.Succeed(t, v.PowerOff("n1"))
	_ = stopOld() // they have lost their sessions
	v.AwaitStatus(t, "n2", "the failover", func(s api.Status) bool { return s.Leader == "n2" })
	clustertest.AwaitTrue(t, "the promotion", func() bool {
		return v.pgbench(clustertest.Within(t, waitTimeout), "n2", "--no-vacuum") == nil
	})
	stopNew := v.startClients(t, "n2")
	must.Succeed(t, v.PowerOn(clustertest.Within(t, waitTimeout), "n1"))
	v.AwaitHealthy(t)
	must.Succeed(t, stopNew())
}

// watchMemory returns each host's highest use in MB until ctx is done.
func (v *smallVMs) watchMemory(ctx context.Context) map[string]int64 {
	peaks := map[string]int64{}
	for {
		for host, memory := range v.memory {
			used, _ := memory.Used() // checkNothingKilled reports a cgroup that cannot be read
			peaks[host] = max(peaks[host], used>>20)
		}
		select {
		case <-ctx.Done():
			return peaks
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (v *smallVMs) checkNothingKilled(t *testing.T) {
	for host, memory := range v.memory {
		if kills, err := memory.Kills(); kills > 0 || err != nil {
			t.Errorf("%s: %d processes were killed for lack of memory; error: %v", host, kills, err)
		}
	}
}
