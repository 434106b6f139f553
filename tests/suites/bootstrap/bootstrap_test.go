//go:build full && extended

package bootstrap

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/testbed"
)

// TestInterruptedBootstrap interrupts pgha init while the data directory is being created. Each case uses its own single-node cluster.
func TestInterruptedBootstrap(t *testing.T) {
	for _, s := range []struct {
		name, host string
		run        func(testEnv)
	}{
		{"power cut during initdb", "early", func(e testEnv) {
			e.awaitProcess("early", "initdb", "")
			e.awaitPartialDataDir("early")
			checkBootstrapAfterPowerCut(e, "early")
		}},
		{"power cut after initdb", "late", func(e testEnv) {
			e.awaitProcess("late", "postgres", "--config-file")
			checkBootstrapAfterPowerCut(e, "late")
		}},
		{"daemon killed during initdb", "killed", func(e testEnv) {
			e.awaitProcess("killed", "initdb", "")
			e.must(e.bed.Kill("killed"))
			if len(e.processes("killed", "patroni")) != 1 {
				e.t.Error("Patroni has not outlived the daemon")
			}
			e.must(e.bed.Run(e.waitCtx(), "killed"))
			checkSingleNodeWritable(e, "killed")
		}},
		{"Patroni left without etcd", "orphan", func(e testEnv) {
			e.awaitProcess("orphan", "initdb", "")
			e.must(e.bed.Kill("orphan"))
			// Let Patroni notice that etcd, which holds its bootstrap marker, is unreachable.
			e.until("Patroni to miss etcd", func() error {
				if p := e.processes("orphan", "initdb"); len(p) > 0 {
					return stillRunningError(p)
				}
				text, err := os.ReadFile(filepath.Join(e.bed.Host("orphan").Dir(), "log", "patroni.log"))
				if err == nil && !strings.Contains(string(text), "Connection refused") {
					err = errors.New("it has not")
				}
				return err
			})
			e.must(e.bed.Run(e.waitCtx(), "orphan"))
			checkSingleNodeWritable(e, "orphan")
		}},
	} {
		t.Run(s.name, func(t *testing.T) {
			e := testEnv{t, newBed(t)}
			e.addHosts(s.host)
			e.startInit(s.host)
			s.run(e)
		})
	}
}

type stillRunningError []lab.Proc

func (e stillRunningError) Error() string {
	var out []string
	for _, p := range e {
		out = append(out, strings.Join(p.Cmdline, " "))
	}
	return "there still runs " + strings.Join(out, "; ")
}

// startInit starts pgha init in the background.
func (e testEnv) startInit(host string) {
	e.t.Helper()
	e.must(e.bed.Start(e.waitCtx(), host, "init", "--no-service", "--yes", "--json", "--memory", testbed.Memory,
		"--name", host, "--address", e.bed.Addr(host), "--clients", lab.Subnet().String()))
}

func (e testEnv) awaitPartialDataDir(host string) {
	e.t.Helper()
	for ctx := e.waitCtx(); ctx.Err() == nil; time.Sleep(fastPollInterval) {
		if len(e.glob(host, clustertest.DataDir+"/PG_VERSION")) > 0 {
			return
		}
	}
	e.t.Fatalf("initdb on %s has written nothing", host)
}

func checkBootstrapAfterPowerCut(e testEnv, host string) {
	e.t.Helper()
	e.must(e.bed.PowerOff(host))
	disk := filepath.Join(e.bed.Host(host).Dir(), "lib", "postgres", pgserver.Major())
	partial, err := os.ReadDir(filepath.Join(disk, "data"))
	e.must(err)
	if len(partial) == 0 {
		e.t.Fatal("the power was cut before anything was written")
	}
	e.must(e.bed.PowerOn(e.waitCtx(), host))
	checkSingleNodeWritable(e, host)
	aside, err := filepath.Glob(filepath.Join(disk, "data.failed-*"))
	e.must(err)
	if len(aside) != 1 {
		e.t.Fatalf("the half-made directory was moved to %v, want one", aside)
	}
	kept, err := os.ReadDir(aside[0])
	e.must(err)
	// The partial directory must be preserved in full, not just a server's leftover files.
	if len(kept) < len(partial) {
		e.t.Errorf("of %d entries of the half-made directory %d were kept", len(partial), len(kept))
	}
	e.checkContains(e.mustRun(host, "logs", "-n", "1000", "pgha"),
		"the incomplete data directory was moved aside", aside[0][strings.LastIndex(aside[0], "data.failed"):])
}

// checkSingleNodeWritable waits until host is the primary of a single-node cluster and checks that it accepts writes.
func checkSingleNodeWritable(e testEnv, host string) {
	e.t.Helper()
	s := e.awaitStatus(host, host+" to be the primary", func(s api.Status) bool { return s.Leader == host && s.Waiting == "" })
	if m := findMember(s, host); m.Timeline != 1 || m.Etcd != "voter" || len(s.Members) != 1 {
		e.t.Errorf("a cluster of one is %s", testbed.FormatMembers(s))
	}
	e.must(e.bed.CreateApp(e.waitCtx(), host))
	w := e.startWriter(1, host)
	e.checkNoLostCommits(host, w)
	if got := e.query(host,
		"SELECT rolname FROM pg_roles WHERE rolname IN ('replicator', 'rewinder') ORDER BY 1"); got != "replicator\nrewinder" {
		e.t.Errorf("PostgreSQL's roles are %q", got)
	}
	if leftover := e.glob(host, "/var/lib/pgha/bootstrap-pending"); len(leftover) > 0 {
		e.t.Errorf("the bootstrap still counts as begun: %v", leftover)
	}
}
