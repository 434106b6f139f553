package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/tests/kit/must"
)

var localNode = NodeOptions{Name: "n1", Address: "192.0.2.1"}

func validInit() InitOptions {
	return InitOptions{NodeOptions: localNode, Cluster: "main", Profile: DefaultProfile, SecretTTL: cluster.DefaultTokenTTL}
}

func TestInit(t *testing.T) {
	h, o := newFakeHost(t), validInit()
	h.serveDaemon()
	o.Clients, o.Ports, o.SecretFile = []string{"10.1.2.3/16"}, []string{"api=9000"}, h.writeFile("secret", dataSecret)
	h.expect(h.Init(t.Context(), o), "", "confirm install disable prepare start ready")
	if r := h.result; !r.Changed || r.Repeated || r.JoinToken != nil || r.WitnessToken == nil ||
		r.JoinCommand != "pgha join --secret-file FILE --server 192.0.2.1:9000" || r.WitnessCommand != "pgha join --witness TOKEN" {
		t.Errorf("result: %+v", r)
	}
	state, err := config.LoadState(h.Paths)
	must.Succeed(t, err)
	if !state.Backups || len(state.SharedTokens) != 1 || joinPrefixes(state.Settings.ClientNets) != "10.1.0.0/16" {
		t.Errorf("state: %+v", state)
	}
	if h.lock != nil {
		t.Error("the setup lock is still held after the unit has started")
	}
}

func TestInitIsIdempotent(t *testing.T) {
	for unitState, calls := range map[string]string{"active": "ready", "failed": "start ready", "inactive": "start ready"} {
		h := newFakeHost(t)
		h.serveDaemon()
		h.saveState(config.State{})
		h.unit.ActiveState = unitState
		h.expect(h.Init(t.Context(), validInit()), "", calls)
		if !h.result.Repeated || h.result.Changed == (unitState == "active") {
			t.Errorf("unit %s: %+v", unitState, h.result)
		}
	}
}

func TestInitValidatesOptions(t *testing.T) {
	h := newFakeHost(t)
	secret := h.writeFile("secret", dataSecret)
	for want, change := range map[string]func(*InitOptions){
		"--cluster:":             func(o *InitOptions) { o.Cluster = "a b" },
		"choose one with --name": func(o *InitOptions) { o.Name = "a b" },
		`--address "db"`:         func(o *InitOptions) { o.Address = "db" },
		"--memory:":              func(o *InitOptions) { o.Memory = "much" },
		"--port x=1":             func(o *InitOptions) { o.Ports = []string{"x=1"} },
		"--san:":                 func(o *InitOptions) { o.SANs = []string{"a b"} },
		"is not a network":       func(o *InitOptions) { o.Clients = []string{"10.0.0.0"} },
		`--probe "lb"`:           func(o *InitOptions) { o.Probes = []string{"lb"} },
		"turbo":                  func(o *InitOptions) { o.Profile = "turbo" },
		"--secret-ttl":           func(o *InitOptions) { o.SecretTTL = 0 },
		"have the same secret":   func(o *InitOptions) { o.SecretFile, o.WitnessSecretFile = secret, secret },
	} {
		o := validInit()
		change(&o)
		h.expect(h.Init(t.Context(), o), want, "")
	}
}

func TestInitRefusesOtherNodes(t *testing.T) {
	for want, state := range map[string]config.State{
		`of cluster "shop"`:         {ClusterName: "shop"},
		`already node "n2"`:         {Node: "n2"},
		"pgha reset first":          {Removed: &config.Removal{}},
		"pgha join was interrupted": {Phase: config.PhasePreparing},
		"--restore was interrupted": {Phase: config.PhasePreparing, IsBootstrapNode: true, Restored: true},
	} {
		h := newFakeHost(t)
		h.saveState(state)
		h.expect(h.Init(t.Context(), validInit()), want, "")
	}
}

func TestInitRollsBack(t *testing.T) {
	for step, calls := range map[string]string{
		"root":     "",
		"address":  "",
		"disk":     "",
		"userdata": "",
		"confirm":  "confirm",
		"binary":   "confirm",
		"install":  "confirm install",
		"disable":  "confirm install disable restore",
		"patroni":  "confirm install disable restore",
		"ports":    "confirm install disable restore",
		"prepare":  "confirm install disable prepare restore",
	} {
		t.Run(step, func(t *testing.T) {
			h := newFakeHost(t)
			h.fail[step] = errInjected
			h.expect(h.Init(t.Context(), validInit()), "injected", calls)
			if interrupted, err := install.CheckFresh(h.Paths, true); interrupted != nil || err != nil {
				t.Errorf("the host is not fresh: %+v, %v", interrupted, err)
			}
		})
	}
}

func TestInitRechecksUserDataAfterInstalling(t *testing.T) {
	h := newFakeHost(t)
	h.sys.installPackages = func(*install.PackagePlan, context.Context, io.Writer) error {
		h.fail["userdata"] = errInjected
		return nil
	}
	h.expect(h.Init(t.Context(), validInit()), "injected", "confirm")
}

func TestInitDryRun(t *testing.T) {
	h := newFakeHost(t)
	h.DryRun = true
	err := h.Init(t.Context(), validInit())
	h.expect(err, "dry run: Make this host a node", "")
	if dry, _ := errors.AsType[DryRunError](err); !strings.Contains(strings.Join(dry.Plan.Steps, "\n"), "installs patroni") {
		t.Errorf("plan: %q", dry.Plan.Steps)
	}
	if files, err := os.ReadDir(filepath.Dir(h.Paths.Lib)); len(files) > 0 || err != nil {
		t.Errorf("a dry run created %v, %v", files, err)
	}
	h.saveState(config.State{})
	h.expect(h.Init(t.Context(), validInit()), "dry run: Nothing", "")
}

func TestInitWithoutSystemd(t *testing.T) {
	h := newFakeHost(t)
	h.fail["systemd"] = errInjected
	h.expect(h.Init(t.Context(), validInit()), "--no-service", "")
	h.Foreground = func(context.Context) error { return errors.New("daemon failed") }
	h.expect(h.Init(t.Context(), validInit()), "daemon failed", "confirm install prepare")
}

func TestLockExcludesOtherCommands(t *testing.T) {
	first, second := newFakeHost(t), newFakeHost(t)
	second.Paths = first.Paths
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // Lock fails instead of waiting
	must.Succeed(t, first.Lock(ctx))
	must.Succeed(t, first.Lock(ctx))
	second.expect(second.Lock(ctx), "wait for another pgha init or join", "")
	first.Unlock(nil)
	must.Succeed(t, second.Lock(ctx))
}

func TestWantsBackups(t *testing.T) {
	on, off := true, false
	for name, tc := range map[string]struct {
		o                InitOptions
		foreground, want bool
	}{
		"default":    {InitOptions{}, false, true},
		"foreground": {InitOptions{}, true, false},
		"adopted":    {InitOptions{Adopt: "/data"}, false, false},
		"enabled":    {InitOptions{Adopt: "/data", Backups: &on}, true, true},
		"disabled":   {InitOptions{Backups: &off}, false, false},
	} {
		if got := tc.o.wantsBackups(tc.foreground); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestExistingNodeKeepsItsSecret(t *testing.T) {
	for _, tc := range []struct {
		state    config.State
		accepted bool
	}{
		{config.State{}, false},
		{config.State{Phase: config.PhasePreparing, IsBootstrapNode: true}, false},
		{config.State{Phase: config.PhasePreparing}, true},
		{config.State{Phase: config.PhaseReady, IsBootstrapNode: true}, true},
		{config.State{Phase: config.PhaseReady}, true},
	} {
		if _, err := parseSecret("# data nodes\n0123456789abcdefghijklmnopqrstuvwxyz\n", tc.state); (err == nil) != tc.accepted {
			t.Errorf("phase %q, founder %t: got %v", tc.state.Phase, tc.state.IsBootstrapNode, err)
		}
	}
}

func TestInitNotesEndOfLife(t *testing.T) {
	for major, want := range map[int]bool{14: true, 99: false} {
		h := newFakeHost(t)
		h.serveDaemon()
		h.sys.choosePostgres = func(int) (host.PG, error) {
			return host.PG{Major: major, BinDir: fmt.Sprintf("/nonexistent/%d/bin", major)}, nil
		}
		must.Succeed(t, h.Init(t.Context(), validInit()))
		if strings.Contains(h.output, "end of life") != want {
			t.Errorf("PostgreSQL %d: %s", major, h.output)
		}
	}
}

func TestInitWarnsOfUnsynchronizedClock(t *testing.T) {
	for _, state := range []error{nil, errors.New("unsynchronized")} {
		h := newFakeHost(t)
		h.fail["clock"] = state
		h.serveDaemon()
		must.Succeed(t, h.Init(t.Context(), validInit()))
		if strings.Contains(h.output, "timedatectl") != (state != nil) {
			t.Errorf("clock %v: %s", state, h.output)
		}
	}
}
