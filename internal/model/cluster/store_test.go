package cluster

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestCreateIsIdempotentAndRejectsOtherClusters(t *testing.T) {
	f := newFixture(t)
	ctx := testContext(t)
	before := dumpEtcd(t)
	if err := f.store.Create(ctx, f.id, f.self, Settings{Profile: "wide"}, []byte("x"), []byte("y")); err != nil {
		t.Errorf("the same identity again: %v", err)
	}
	assertEtcdUnchanged(t, before)

	other := must[Identity](t)(NewIdentity("stock", time.Now()))
	err := NewStore(etcd, other.ID).Create(ctx, other, f.self, Settings{Profile: "fast"}, []byte("x"), []byte("y"))
	if !errors.Is(err, ErrOtherCluster) || !strings.Contains(err.Error(), f.id.ID) || !strings.Contains(err.Error(), other.ID) {
		t.Errorf("another cluster: %v, want ErrOtherCluster with both ids", err)
	}
	renamed := f.id
	renamed.Name = "stock"
	if err := f.store.Create(ctx, renamed, f.self, Settings{Profile: "fast"}, []byte("x"), []byte("y")); !errors.Is(err, ErrOtherCluster) {
		t.Errorf("the same id with another name: %v", err)
	}
	assertEtcdUnchanged(t, before)

	if got := must[Identity](t)(f.store.Identity(ctx)); got != f.id {
		t.Errorf("identity %+v, want %+v", got, f.id)
	}
	if _, err := NewStore(etcd, other.ID).Identity(ctx); !errors.Is(err, ErrNoCluster) {
		t.Errorf("identity of a cluster that is not there: %v", err)
	}
}

func TestConcurrentCreateOfTwoClusters(t *testing.T) {
	wipeEtcd(t)
	ctx := testContext(t)
	self := Member{Name: "node1", Role: RoleData, Addr: netip.MustParseAddr("10.0.0.1"), Ports: DefaultPorts(), State: StateMember}
	errs := make([]error, 8)
	var wg sync.WaitGroup
	for i := range errs {
		id := must[Identity](t)(NewIdentity("shop", time.Now()))
		wg.Go(func() {
			errs[i] = NewStore(etcd, id.ID).Create(ctx, id, self, Settings{Profile: "fast"}, []byte("x"), []byte("y"))
		})
	}
	wg.Wait()
	won := 0
	for _, err := range errs {
		if err == nil {
			won++
		} else if !errors.Is(err, ErrOtherCluster) {
			t.Error(err)
		}
	}
	if won != 1 {
		t.Errorf("%d clusters were made in one etcd", won)
	}
}

// A witness can read all of etcd.
func TestEtcdHoldsNoSecret(t *testing.T) {
	f := newFixture(t)
	tok, text, err := f.store.CreateToken(testContext(t), TokenSpec{Role: RoleData}, f.pin, []string{"10.0.0.1:8432"}, "node1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	keyPEM := must[[]byte](t)(f.ca.KeyPEM())
	for k, v := range dumpEtcd(t) {
		for name, secret := range map[string]string{
			"Patroni's password": f.secrets.PatroniREST, "the status page's password": f.secrets.StatsPage,
			"the CA's key":    string(keyPEM[40:80]),
			"the sealing key": string(f.key[:]), "a token's secret": tok.Secret, "a token": text[20:],
		} {
			if strings.Contains(v, secret) {
				t.Errorf("%s holds %s", k, name)
			}
		}
	}
	ctx := testContext(t)
	if got := must[Secrets](t)(DecryptSecrets(f.key, f.id.ID, must[[]byte](t)(f.store.EncryptedSecrets(ctx)))); got != f.secrets {
		t.Error("the stored secrets open as others")
	}
	if got := must[[]byte](t)(DecryptCAKey(f.key, f.id.ID, must[[]byte](t)(f.store.EncryptedCAKey(ctx)))); string(got) != string(keyPEM) {
		t.Error("the stored CA key opens as another")
	}
}

func TestMembersCompareAndSwap(t *testing.T) {
	f := newFixture(t)
	ctx := testContext(t)
	b := Member{
		Name: "b", Role: RoleWitness, Addr: netip.MustParseAddr("fd00::2"), Ports: DefaultPorts(), SANs: []string{"x.example.com"},
		JoinedAt: normalizeTime(time.Now()), TokenID: "t", CSRHash: "h", State: StateJoining, Version: "1.2.0",
	}
	if err := f.store.PutMember(ctx, b); err != nil {
		t.Fatal(err)
	}
	if err := f.store.PutMember(ctx, b); !errors.Is(err, ErrConflict) {
		t.Errorf("a second new entry of one name: %v", err)
	}
	got, rev, err := f.store.Members(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff([]Member{b, f.self}, got, cmpOpts); d != "" {
		t.Errorf("roster:\n%s", d)
	}
	if rev < got[0].Rev || got[0].Rev == 0 {
		t.Errorf("roster at revision %d, entry at %d", rev, got[0].Rev)
	}
	stale := got[0]
	fresh := got[0]
	fresh.State = StateMember
	if err := f.store.PutMember(ctx, fresh); err != nil {
		t.Fatal(err)
	}
	if err := f.store.PutMember(ctx, stale); !errors.Is(err, ErrConflict) {
		t.Errorf("a stale entry was written: %v", err)
	}
	bad := fresh
	bad.Name = "B"
	if err := f.store.PutMember(ctx, bad); err == nil {
		t.Error("an invalid entry was written")
	}
	if _, err := f.store.c.Delete(ctx, f.store.memberKey("b")); err != nil {
		t.Error(err)
	}
	if err := f.store.PutMember(ctx, fresh); !errors.Is(err, ErrConflict) {
		t.Errorf("a removed member was written back: %v", err)
	}
	if err := f.store.UpdateMember(ctx, "b", func(*Member) error { return nil }); !errors.Is(err, ErrNoMember) {
		t.Errorf("update of a removed member: %v", err)
	}
}

func TestConcurrentUpdateMember(t *testing.T) {
	f := newFixture(t)
	ctx := testContext(t)
	names := []string{"a.example.com", "b.example.com", "c.example.com", "d.example.com", "e.example.com", "f.example.com"}
	errs := make([]error, len(names))
	var wg sync.WaitGroup
	for i, n := range names {
		wg.Go(func() {
			errs[i] = f.store.UpdateMember(ctx, "node1", func(m *Member) error {
				m.SANs = append(m.SANs, n)
				return nil
			})
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	ms, _, err := f.store.Members(ctx)
	if err != nil || len(ms[0].SANs) != 1+len(names) {
		t.Errorf("%v, %v: updates were lost", ms, err)
	}
	before := dumpEtcd(t)
	if err := f.store.UpdateMember(ctx, "node1", func(m *Member) error { m.Name = "node9"; return nil }); err == nil {
		t.Error("a member changed its name")
	}
	if err := f.store.UpdateMember(ctx, "node1", func(*Member) error { return context.Canceled }); !errors.Is(err, context.Canceled) {
		t.Errorf("the error of the change: %v", err)
	}
	assertEtcdUnchanged(t, before)
}

func TestSettingsCompareAndSwap(t *testing.T) {
	f := newFixture(t)
	ctx := testContext(t)
	_, rev, err := f.store.Settings(ctx)
	if err != nil {
		t.Fatal(err)
	}
	want := Settings{
		Async: true, Profile: "wide", SANs: []string{"db.example.com"},
		ClientNets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, ProbeAddrs: parseAddrs("168.63.129.16"),
	}
	if err := f.store.PutSettings(ctx, want, rev); err != nil {
		t.Fatal(err)
	}
	got, _, err := f.store.Settings(ctx)
	if err != nil || !cmp.Equal(want, got, cmpOpts) {
		t.Errorf("got %v, %v:\n%s", got, err, cmp.Diff(want, got, cmpOpts))
	}
	if err := f.store.PutSettings(ctx, want, rev); !errors.Is(err, ErrConflict) {
		t.Errorf("stale settings: %v", err)
	}
	if err := f.store.PutSettings(ctx, want, 0); err == nil {
		t.Error("settings were written over unread ones")
	}
	if err := f.store.PutSettings(ctx, Settings{Profile: "x"}, rev); err == nil {
		t.Error("invalid settings were written")
	}
	if _, _, err := NewStore(etcd, "none").Settings(ctx); !errors.Is(err, ErrNoCluster) {
		t.Errorf("settings of no cluster: %v", err)
	}
}

func TestAbandonedJoins(t *testing.T) {
	f := newFixture(t)
	ctx := testContext(t)
	now := time.Now()
	for _, m := range []struct {
		name  string
		age   time.Duration
		state MemberState
	}{{"old", AbandonedJoinTimeout + time.Minute, StateJoining}, {"young", time.Minute, StateJoining},
		{"done", 48 * time.Hour, StateMember}} {
		if err := f.store.PutMember(ctx, Member{
			Name: m.name, Role: RoleData, Addr: netip.MustParseAddr("10.0.0.7"), Ports: DefaultPorts(),
			State: m.state, JoinedAt: normalizeTime(now.Add(-m.age)),
		}); err != nil {
			t.Fatal(err)
		}
	}
	got, err := f.store.AbandonedJoins(ctx, now)
	if err != nil || len(got) != 1 || got[0].Name != "old" {
		t.Fatalf("abandoned: %v, %v; want old", got, err)
	}
	// The node retries its join between the scan and the removal.
	if err := f.store.UpdateMember(ctx, "old", func(m *Member) error { m.JoinedAt = normalizeTime(now); return nil }); err != nil {
		t.Fatal(err)
	}
	if err := f.store.RetireMember(ctx, got[0], newFormerMember(got[0].Name, 0, now)); !errors.Is(err, ErrConflict) {
		t.Errorf("a join that goes on was swept: %v", err)
	}
	if got, err := f.store.AbandonedJoins(ctx, now); err != nil || len(got) != 0 {
		t.Errorf("abandoned: %v, %v; want none", got, err)
	}
	got, err = f.store.AbandonedJoins(ctx, now.Add(AbandonedJoinTimeout+time.Second))
	if err != nil || len(got) != 2 {
		t.Fatalf("abandoned: %v, %v; want two", got, err)
	}
	if err := f.store.RetireMember(ctx, got[0], newFormerMember(got[0].Name, 0, now)); err != nil {
		t.Error(err)
	}
	ms, _, err := f.store.Members(ctx)
	if err != nil || len(ms) != 3 {
		t.Errorf("node list %v, %v; want three left", ms, err)
	}
}

// A view is a snapshot of the store with the same read methods.
func TestView(t *testing.T) {
	f := newFixture(t)
	ctx := testContext(t)
	w := Member{Name: "w", Role: RoleWitness, Addr: netip.MustParseAddr("10.0.0.3"), Ports: DefaultPorts(), State: StateMember}
	if err := f.store.PutMember(ctx, w); err != nil {
		t.Fatal(err)
	}
	if err := f.store.PutRotationProgress(ctx, "w", RotationProgress{Secrets: 3}); err != nil {
		t.Fatal(err)
	}
	if _, err := etcd.Put(ctx, f.store.Prefix()+"another", `"x"`); err != nil {
		t.Fatal(err)
	}
	view, err := f.store.View(ctx, "another", "missing")
	if err != nil {
		t.Fatal(err)
	}
	type all struct {
		Members  []Member
		Rev      int64
		Settings Settings
		SetRev   int64
		Secrets  []byte
		Taken    map[string]RotationProgress
		Another  string
		OK       bool
	}
	read := func(s *Reader) (a all) {
		t.Helper()
		var err error
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		a.Members, a.Rev, err = s.Members(ctx)
		check(err)
		a.Settings, a.SetRev, err = s.Settings(ctx)
		check(err)
		a.Secrets, err = s.EncryptedSecrets(ctx)
		check(err)
		a.Taken, err = s.RotationProgressByNode(ctx)
		check(err)
		_, a.OK, err = s.Value(ctx, "another", &a.Another)
		check(err)
		var none string
		if _, ok, err := s.Value(ctx, "missing", &none); ok || err != nil {
			t.Fatalf("a value that is not there: %t, %v", ok, err)
		}
		return a
	}
	before := read(&f.store.Reader)
	if d := cmp.Diff(before, read(view), cmpOpts); d != "" || len(before.Members) != 2 || !before.OK {
		t.Errorf("the view differs from the store (%+v):\n%s", before, d)
	}
	// Later writes do not change the view.
	if _, err := f.store.c.Delete(ctx, f.store.memberKey("w")); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(before, read(view), cmpOpts); d != "" {
		t.Errorf("the view has changed:\n%s", d)
	}
	if after := read(&f.store.Reader); len(after.Members) != 1 {
		t.Errorf("the store still has %d members", len(after.Members))
	}
}
