package gatekeeper

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/procstat"
	"pgha/internal/gate"
	"pgha/supervisor"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// ownerHost is the store, kernel and clock of a gate whose write lease never expires.
type ownerHost struct{ view gate.View }

func (h *ownerHost) Do(_ context.Context, op gate.Op) (gate.Result, error) {
	if op.Kind != gate.Read {
		h.view.Record = &op.Put
		h.view.RecordRev++
	}
	return gate.Result{Committed: true, View: h.view}, nil
}

func (*ownerHost) Open(context.Context, gate.Mode, bool, gate.Instant) error { return nil }
func (*ownerHost) CloseGate(context.Context) error                           { return nil }
func (*ownerHost) SetReject(context.Context, bool) error                     { return nil }
func (*ownerHost) Now() gate.Instant                                         { return gate.Instant{Mono: time.Hour} }

type noBackups struct{}

func (noBackups) RearchiveBeforePromotion() {}
func (noBackups) UnblockShutdown()          {}

func TestPromotionNeedsVerifiedEtcd(t *testing.T) {
	var verified atomic.Bool
	k := newKeeper()
	k.n.Paths.Run = t.TempDir()
	k.deps.Log, k.deps.EtcdVerified, k.deps.Backups = k.n.Log, verified.Load, noBackups{}
	k.deps.Owners.Postgres = &supervisor.User{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}
	k.unblocking.Store(true) // there is no PostgreSQL to unblock
	h := &ownerHost{gate.View{Record: &gate.Record{Owner: "n1", PromiseMS: 1, State: gate.Promoting}, RecordRev: 1, Leader: "n1", Lease: 1}}
	k.Gate = gate.New(gate.Config{Self: "n1", Timers: gate.TimersFor("fast"), Store: h, Kernel: h, Clock: h, Log: k.n.Log})
	k.Gate.SetLocal(gate.LocalState{At: h.Now(), Process: gate.Recovery, PatroniUp: true})
	wait.Run(t, k.Gate.Run)
	wait.Run(t, k.serveHook)
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", hookSocket(k.n.Paths))
	}
	client := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	ask := func(ctx context.Context) error {
		return api.Call(ctx, client, http.MethodPost, "http://pgha/v1/admit", nil, nil)
	}

	verified.Store(true)
	wait.ForSuccess(t, "the admission", ask)
	verified.Store(false)
	if err := ask(t.Context()); err == nil || !strings.Contains(err.Error(), reasonEtcdUnverified) {
		t.Errorf("with unverified data: %v", err)
	}
}

// livePostmaster lets the test's process stand for a running PostgreSQL.
func livePostmaster(t *testing.T) postmaster {
	t.Helper()
	stat, err := procstat.Read(os.Getpid())
	must.Succeed(t, err)
	return postmaster{os.Getpid(), stat.Started}
}

func TestAdmissionLastsAsLongAsPostmaster(t *testing.T) {
	k, live := newKeeper(), livePostmaster(t)
	k.n.Paths.Run = t.TempDir()
	const format = `{"pid":%d,"started":%d}`
	for record, want := range map[string]bool{
		fmt.Sprintf(format, live.PID, live.Started):   true,
		fmt.Sprintf(format, live.PID, live.Started+1): false,
		"": true, // written on a full disk
	} {
		must.Succeed(t, os.WriteFile(k.admissionFile(), []byte(record), 0o600))
		if got := k.hasPendingAdmission(); got != want {
			t.Errorf("%q: pending is %t", record, got)
		}
		k.saveLastPrimary(live)
		if k.hasPendingAdmission() {
			t.Errorf("%q is pending after the promotion", record)
		}
	}
}
