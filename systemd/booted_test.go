//go:build full

package systemd

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/wait"
)

const (
	containerBin     = "/pgha-test"          // the test binary, as the container sees it
	containerDir     = "/pgha-out"           // shared with the host
	stopReasonFile   = containerDir + "/why" // a line per daemon exit
	bootTimeout      = 5 * time.Minute
	containerTimeout = 2 * time.Minute
)

func TestMain(m *testing.M) {
	// Under the installed unit the test binary is the daemon.
	if len(os.Args) == 2 && os.Args[1] == "run" {
		if err := daemonMain(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	flag.Parse()
	os.Exit(m.Run())
}

// daemonMain is a minimal daemon: it signals readiness, feeds the watchdog and records why it was stopped.
func daemonMain() error {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	if err := NotifyReady(); err != nil {
		return err
	}
	if err := NotifyStatus(fmt.Sprintf("watchdog every %v", WatchdogInterval())); err != nil {
		return err
	}
	tick := time.NewTicker(WatchdogInterval() / 2)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := NotifyWatchdog(); err != nil {
				return err
			}
		case <-terminated:
			ctx, cancel := context.WithTimeout(context.Background(), containerTimeout)
			defer cancel()
			f, err := os.OpenFile(stopReasonFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(f, WhyStopping(ctx))
			return err
		}
	}
}

// TestBooted runs the tests of this file in the container.
func TestBooted(t *testing.T) {
	if os.Getenv(insideEnv) == t.Name() {
		runContainerTests(t)
		return
	}
	out := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf("#!/bin/sh\n%s=%s exec %s -test.v -test.run '^%s$' >%s/log 2>&1\n",
		insideEnv, t.Name(), containerBin, t.Name(), containerDir)
	if err := os.WriteFile(filepath.Join(out, "main"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), bootTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "systemd-nspawn", "--quiet", "--directory=/", "--volatile=yes", "--boot",
		"--register=no", "--keep-unit", "--private-network", "--console=pipe",
		fmt.Sprintf("--machine=pgha-systemd-test-%d", os.Getpid()),
		"--bind-ro="+self+":"+containerBin, "--bind="+out+":"+containerDir,
		// There is no network to wait for.
		"systemd.mask=systemd-networkd-wait-online.service",
		"systemd.run="+containerDir+"/main", "systemd.run_success_action=exit", "systemd.run_failure_action=exit")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 30 * time.Second
	console, err := cmd.CombinedOutput()
	log, logErr := os.ReadFile(filepath.Join(out, "log"))
	t.Logf("inside:\n%s", log)
	if err != nil || logErr != nil {
		t.Fatalf("container: %v, log: %v\n%s", err, logErr, tail(console, 4000))
	}
	if !bytes.Contains(log, []byte("--- PASS: "+t.Name())) {
		t.Error("the tests did not run in the container")
	}
	// The daemon that the tests leave running stops with the container.
	reasons, err := os.ReadFile(filepath.Join(out, filepath.Base(stopReasonFile)))
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff("stop\nrestart\nunknown\nstop\nshutdown\n", string(reasons)); d != "" {
		t.Errorf("reasons for stopping (-want +got):\n%s", d)
	}
}

func tail(b []byte, n int) []byte { return b[max(0, len(b)-n):] }

// runContainerTests is the part of TestBooted that runs in the container.
func runContainerTests(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), containerTimeout)
	defer cancel()
	if !Available() {
		t.Fatal("systemd is not available")
	}
	t.Run("Quiesce", func(t *testing.T) { testQuiesceAndRestore(ctx, t) })
	t.Run("Unit", func(t *testing.T) { testUnitLifecycle(ctx, t) })
}

func testUnitLifecycle(ctx context.Context, t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	state := func() UnitState {
		t.Helper()
		s, err := State(ctx)
		must(err)
		return s
	}
	if s := state(); s.LoadState != "not-found" {
		t.Errorf("before Install: %+v", s)
	}
	must(Uninstall(ctx))
	if err := Start(ctx); err == nil || !strings.Contains(err.Error(), "start pgha.service") {
		t.Errorf("start without a unit: %v", err)
	}
	must(Install(ctx, Unit{Binary: containerBin, Writable: []string{containerDir}}))
	must(Install(ctx, Unit{Binary: containerBin, Writable: []string{containerDir}}))
	if s := state(); s.LoadState != "loaded" || s.UnitFileState != "enabled" || s.ActiveState != "inactive" {
		t.Errorf("after Install: %+v", s)
	}
	must(Start(ctx))
	first := state()
	if first.ActiveState != "active" || first.SubState != "running" || first.MainPID == 0 || first.Result != "success" {
		t.Errorf("after Start: %+v", first)
	}
	wait.Until(t, "the status text", func() bool { return state().StatusText == "watchdog every 5s" })
	for _, dir := range []string{"/run/pgha", "/var/log/pgha"} { // created by the unit, unlike /var/lib/pgha, which marks a node
		if _, err := os.Stat(dir); err != nil {
			t.Error(err)
		}
	}
	must(Stop(ctx)) // writes "stop"
	if s := state(); s.ActiveState != "inactive" || s.MainPID != 0 {
		t.Errorf("after Stop: %+v", s)
	}
	must(Stop(ctx))
	if _, err := os.Stat("/run/pgha"); err != nil {
		t.Errorf("the runtime directory went with the unit: %v", err)
	}
	must(Start(ctx))
	systemctl(t, "restart", UnitName) // writes "restart"
	second := state()
	if second.MainPID == first.MainPID || second.ActiveState != "active" {
		t.Errorf("after restart: %+v", second)
	}
	// A manual kill creates no job, and the unit restarts automatically.
	must(syscall.Kill(second.MainPID, syscall.SIGTERM)) // writes "unknown"
	wait.Until(t, "the automatic restart", func() bool {
		s := state()
		return s.Restarts == 1 && s.ActiveState == "active" && s.MainPID != second.MainPID
	})
	must(Uninstall(ctx)) // writes "stop"
	if s := state(); s.LoadState != "not-found" || s.MainPID != 0 {
		t.Errorf("after Uninstall: %+v", s)
	}
	if _, err := os.Stat(UnitPath); err == nil {
		t.Error("the unit file is still there")
	}
	must(Install(ctx, Unit{Binary: containerBin, Writable: []string{containerDir}}))
	must(Start(ctx)) // left for the shutdown
}

func testQuiesceAndRestore(ctx context.Context, t *testing.T) {
	// Stub units in /run can be masked; the administrator's unit in /etc cannot.
	units := map[string]string{
		"/run/systemd/system/haproxy.service":     "enabled, running",
		"/run/systemd/system/patroni@.service":    "a template with a running instance",
		"/run/systemd/system/postgresql.service":  "disabled, not running",
		"/run/systemd/system/postgresql@.service": "a template without instances",
		"/etc/systemd/system/etcd.service":        "enabled, running, no way to mask it",
		"/run/systemd/system/patroni.service":     "masked by the administrator",
		"/run/systemd/system/unrelated.service":   "enabled, running, none of ours",
	}
	for path, description := range units {
		text := fmt.Sprintf("[Unit]\nDescription=%s\n[Service]\nExecStart=/usr/bin/sleep infinity\n"+
			"ExecStop=/usr/bin/touch %s/stopped-%%p\n[Install]\nWantedBy=multi-user.target\n", description, containerDir)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	systemctl(t, "daemon-reload")
	systemctl(t, "disable", "postgresql@.service")
	systemctl(t, "disable", "--now", "postgresql.service", "patroni.service")
	systemctl(t, "mask", "patroni.service")
	systemctl(t, "enable", "haproxy.service", "etcd.service", "unrelated.service")
	systemctl(t, "restart", "haproxy.service", "etcd.service", "unrelated.service", "patroni@a.service")

	names := []string{"haproxy.service", "patroni@a.service", "patroni@.service", "postgresql.service",
		"postgresql@.service", "etcd.service", "patroni.service", "unrelated.service"}
	snapshot := func() map[string]string {
		states := map[string]string{}
		for _, n := range names {
			enabled, _ := exec.Command("systemctl", "is-enabled", n).Output()
			active := []byte("-")
			if !strings.Contains(n, "@.") {
				active, _ = exec.Command("systemctl", "is-active", n).Output()
			}
			states[n] = strings.Join(strings.Fields(string(enabled)+" "+string(active)), " ")
		}
		return states
	}
	before := snapshot()
	t.Logf("before: %v", before)

	statePath := filepath.Join(t.TempDir(), "units.json")
	changes, err := Quiesce(ctx, statePath)
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"haproxy.service": "masked inactive", "patroni@a.service": "masked inactive", "patroni@.service": "masked -",
		"postgresql.service": "masked inactive", "postgresql@.service": "masked -",
		"etcd.service": "disabled inactive", "patroni.service": "masked inactive", "unrelated.service": "enabled active",
	}
	if d := cmp.Diff(want, snapshot()); d != "" {
		t.Errorf("after Quiesce (-want +got):\n%s\nchanges: %+v", d, changes)
	}
	for _, unit := range []string{"haproxy", "patroni", "etcd"} {
		if _, err := os.Stat(filepath.Join(containerDir, "stopped-"+unit)); err != nil {
			t.Errorf("%s was not stopped by its own ExecStop: %v", unit, err)
		}
	}
	var recorded []UnitChange
	data, err := os.ReadFile(statePath)
	if err == nil {
		err = json.Unmarshal(data, &recorded)
	}
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(changes, recorded); d != "" {
		t.Errorf("record (-returned +recorded):\n%s", d)
	}
	// A second call changes nothing and keeps the record.
	if again, err := Quiesce(ctx, statePath); err != nil || len(again) != 0 {
		t.Errorf("second Quiesce: %+v, %v", again, err)
	}
	// A unit that was restarted is stopped again and stays recorded.
	systemctl(t, "enable", "--now", "etcd.service")
	if again, err := Quiesce(ctx, statePath); err != nil || len(again) != 1 || again[0].Unit != "etcd.service" {
		t.Errorf("third Quiesce: %+v, %v", again, err)
	}
	if d := cmp.Diff(want, snapshot()); d != "" {
		t.Errorf("after the third Quiesce (-want +got):\n%s", d)
	}

	for range 2 { // the second time there is no record
		if err := Restore(ctx, statePath); err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(before, snapshot()); d != "" {
			t.Errorf("after Restore (-before +after):\n%s", d)
		}
	}
	if _, err := os.Stat(statePath); err == nil {
		t.Error("the record is still there")
	}

	changes, err = Quiesce(ctx, statePath, CompetingWitnessUnits()...)
	if err != nil || len(changes) != 1 || changes[0].Unit != "etcd.service" {
		t.Errorf("Quiesce on a witness: %+v, %v", changes, err)
	}
}

func systemctl(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("systemctl", args...).CombinedOutput(); err != nil {
		t.Fatalf("systemctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}
