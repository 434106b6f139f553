package hostfirewall

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

func TestTrialOutcome(t *testing.T) {
	host := cluster.Settings{Profile: "fast", Firewall: cluster.Firewall{Mode: config.FirewallHost}}
	ports := cluster.Settings{Profile: "wide"}
	active := trial{Within: time.Minute, Boot: "a", Deadline: time.Hour, Before: config.FirewallsOf(ports), Next: config.FirewallsOf(host)}
	for _, c := range []struct {
		name             string
		trial            *trial
		settings         cluster.Settings
		at               bootTime
		ended, confirmed bool
	}{
		{"there is none", nil, ports, bootTime{"a", 0}, false, false},
		{"it goes on", &active, ports, bootTime{"a", time.Hour - time.Second}, false, false},
		{"its time is over", &active, ports, bootTime{"a", time.Hour}, true, false},
		{"the host has booted", &active, ports, bootTime{"b", 0}, true, false},
		{"the settings have become the same", &active, host, bootTime{"a", 0}, true, true},
		{"as its time is over", &active, host, bootTime{"a", 2 * time.Hour}, true, true},
	} {
		e, ended := c.trial.outcome(c.settings, c.at)
		if ended != c.ended || e.confirmed != c.confirmed {
			t.Errorf("%s: ended %v, confirmed %v", c.name, ended, e.confirmed)
		}
	}
	if remaining := active.remaining(bootTime{"a", 0}); remaining != time.Minute {
		t.Errorf("a clock that stands far before the deadline leaves %s", remaining)
	}
	if a, b := bootTimeNow(), bootTimeNow(); a.bootID == "" || a.bootID == "unknown" ||
		a.bootID != b.bootID || b.uptime < a.uptime || a.uptime <= 0 {
		t.Errorf("the moments are %+v and %+v", a, b)
	}
}

// TestTrialOnDisk checks that the next daemon and the guard read a saved trial back unchanged.
func TestTrialOnDisk(t *testing.T) {
	p := config.Paths{Lib: t.TempDir()}
	if got, err := readTrial(p); got != nil || err != nil {
		t.Errorf("before there is one: %+v, %v", got, err)
	}
	extra, err := firewall.ParseCustomRule("allow tcp/9100-9110 from 10.0.0.0/8, fd00::/8 # it")
	if err != nil {
		t.Fatal(err)
	}
	want := trial{
		ID: "1", Actor: "root@n1", By: "n1", SSH: "10.9.0.7 1 10.0.0.1 22", Began: time.Now().UTC(),
		Within: time.Minute, Nodes: []string{"n1"}, What: []string{"x"},
		Next: config.Firewalls{All: cluster.Firewall{Mode: config.FirewallHost, Managers: parsePrefixes("10.0.0.0/8")},
			Nodes: map[string]cluster.Firewall{"n2": {Mode: config.FirewallOff}}},
		Here: true, Boot: "a", Deadline: time.Hour, Live: parseAddrs("10.9.0.7"),
		Previous: firewall.Policy{
			Mode: config.FirewallHost, Ports: firewall.Ports{EtcdPeer: 2380, API: 8432},
			Members: parseAddrs("10.0.0.1", "fd00::1"), Clients: parsePrefixes("10.0.0.0/8"),
			SSH: []uint16{22}, Live: parseAddrs("10.9.0.7"), LiveFor: sshGracePeriod,
			Extra: []firewall.CustomRule{extra}, Log: true, JoinOpen: true,
		},
	}
	if err := fsx.WriteJSON(p.FirewallTrial(), want, 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := readTrial(p)
	if err != nil {
		t.Fatal(err)
	}
	same := cmp.Options{cmp.Comparer(func(a, b netip.Addr) bool { return a == b }),
		cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })}
	if diff := cmp.Diff(&want, got, same); diff != "" {
		t.Errorf("what comes back is something else: %s", diff)
	}
	if _, err := firewall.Compile(got.Previous); err != nil {
		t.Error(err)
	}
	// A guard of another trial has nothing to do.
	RunGuard(t.Context(), p, "2", slog.New(slog.DiscardHandler))
	if _, err := os.Stat(p.FirewallTrial()); err != nil {
		t.Errorf("the guard of another trial has taken this one away: %v", err)
	}
	if err := os.WriteFile(p.FirewallTrial(), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readTrial(p); err == nil {
		t.Error("half a file was taken for a trial")
	}
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// TestTrialGuard checks that a guard survives an error, and that only one guard runs.
func TestTrialGuard(t *testing.T) {
	p := config.Paths{Lib: t.TempDir()}
	if err := os.WriteFile(p.FirewallTrial(), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() { cancel(); <-ended })
	var output syncBuffer
	go func() {
		defer close(ended)
		RunGuard(ctx, p, "1", slog.New(slog.NewTextHandler(&output, nil)))
	}()
	for deadline := time.Now().Add(time.Minute); !strings.Contains(output.String(), "read firewall's change on trial"); {
		if time.Now().After(deadline) {
			t.Fatalf("the guard has not told of the file that it cannot read: %q", output.String())
		}
		poll.Sleep(t.Context(), 10*time.Millisecond)
	}
	RunGuard(t.Context(), p, "1", slog.New(slog.DiscardHandler)) // returns at once: already guarded
	select {
	case <-ended:
		t.Fatal("the guard has ended with an error")
	default:
	}
	if err := fsx.WriteJSON(p.FirewallTrial(), trial{ID: "2"}, 0o600); err != nil {
		t.Fatal(err)
	}
	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Fatal("the guard goes on after its trial")
	}
	if done, err := guardOnce(t.Context(), config.Paths{Lib: t.TempDir()}, "1", slog.New(slog.DiscardHandler)); !done || err != nil {
		t.Errorf("without a trial: done %v, %v", done, err)
	}
}

func TestTrialRequiresAppliedPolicy(t *testing.T) {
	f := newBareFirewall(config.File{Name: "n1"}, config.State{})
	f.table, f.n.Paths = &firewall.Firewall{}, config.Paths{Lib: t.TempDir()}
	err := f.startLocalTrial(t.Context(), trial{ID: "1", Nodes: []string{"n1"}, Within: time.Minute})
	var e *cluster.Error
	if !errors.As(err, &e) || e.Code != cluster.CodeUnavailable || !strings.Contains(err.Error(), "not in force yet") {
		t.Errorf("a trial with nothing to return to: %v", err)
	}
	if got, err := readTrial(f.n.Paths); got != nil || err != nil {
		t.Errorf("it was kept: %+v, %v", got, err)
	}
}

func TestDropInvalidRules(t *testing.T) {
	rule := func(s string) firewall.CustomRule {
		e, err := firewall.ParseCustomRule(s)
		if err != nil {
			t.Fatal(err)
		}
		return e
	}
	p := firewall.Policy{Mode: config.FirewallHost, Ports: firewall.Ports{EtcdPeer: 2380, API: 8432},
		Members: parseAddrs("10.0.0.1"), SSH: []uint16{22}}
	first, bad, last := rule("allow tcp/9100"), rule("deny tcp/8432 from 10.0.0.0/24"), rule("deny tcp/9200 from 10.7.0.0/24")
	broken := p
	broken.Members = nil
	for _, c := range []struct {
		name        string
		policy      firewall.Policy
		rules, want []firewall.CustomRule
		wantErr     string
	}{
		{"none", p, nil, nil, ""},
		{"all", p, []firewall.CustomRule{first, last}, []firewall.CustomRule{first, last}, ""},
		{"one that holds a member", p, []firewall.CustomRule{first, bad, last}, []firewall.CustomRule{first, last}, bad.String()},
		{"that alone", p, []firewall.CustomRule{bad}, nil, bad.String()},
		{"it is not for the rules", broken, []firewall.CustomRule{first}, []firewall.CustomRule{first}, ""},
	} {
		c.policy.Extra = c.rules
		got, err := dropInvalidRules(c.policy)
		if !fsx.SameJSON(got.Extra, c.want) {
			t.Errorf("%s: %v stay, want %v", c.name, got.Extra, c.want)
		}
		if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: told %v, want %q", c.name, err, c.wantErr)
		}
	}
}

func TestDescribeRules(t *testing.T) {
	p := firewall.Policy{Mode: config.FirewallHost, Ports: firewall.Ports{EtcdPeer: 2380, API: 8432},
		Members: parseAddrs("10.0.0.1"), SSH: []uint16{22, 2222}}
	want := []string{
		"members: 10.0.0.1 to 2380, 8432", "SSH: everybody to 22, 2222",
		"replies to this host's own connections, ping, neighbour discovery and DHCP are allowed", "everything else is dropped",
	}
	if diff := cmp.Diff(want, describeRules(p)); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"all traffic is allowed: the firewall is off"},
		describeRules(firewall.Policy{Mode: config.FirewallOff})); diff != "" {
		t.Error(diff)
	}
}
