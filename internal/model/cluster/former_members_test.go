package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func newFormerMember(name string, id uint64, at time.Time) FormerMember {
	return FormerMember{Name: name, Addr: netip.MustParseAddr("10.0.0.9"), Role: RoleData, MemberID: id,
		RemovedAt: at.UTC(), By: "root@node1", Why: "it was removed"}
}

func TestFormerMembers(t *testing.T) {
	s := newTestServer(t)
	ctx := testContext(t)
	now := time.UnixMilli(1900000000000)
	for _, f := range []FormerMember{newFormerMember("a", 1, now), newFormerMember("a", 2, now.Add(time.Hour)),
		newFormerMember("b", 3, now.Add(time.Minute)), newFormerMember("b", 3, now.Add(2*time.Minute))} {
		if err := s.store.PutFormerMember(ctx, f); err != nil {
			t.Fatal(err)
		}
	}
	got, err := s.store.FormerMembers(ctx)
	if err != nil {
		t.Fatal(err)
	}
	want := []FormerMember{newFormerMember("a", 2, now.Add(time.Hour)),
		newFormerMember("b", 3, now.Add(2*time.Minute)), newFormerMember("a", 1, now)}
	if d := cmp.Diff(want, got, cmpOpts); d != "" {
		t.Errorf("the latest first, a life of a node once (-want +got):\n%s", d)
	}
	for _, c := range []struct {
		name string
		id   uint64
		want uint64 // member ID; 0 if not found
	}{{"a", 1, 1}, {"a", 2, 2}, {"a", 0, 2}, {"a", 7, 0}, {"b", 1, 0}, {"c", 0, 0}} {
		f, ok := FindFormerMember(got, c.name, c.id)
		if ok != (c.want != 0) || f.MemberID != c.want {
			t.Errorf("former %s with member %d: %+v, %t", c.name, c.id, f, ok)
		}
	}
	for i := range maxFormerMembers + 3 {
		if err := s.store.PutFormerMember(ctx,
			newFormerMember("n", uint64(100+i), now.Add(24*time.Hour+time.Duration(i)*time.Second))); err != nil {
			t.Fatal(err)
		}
	}
	if got, err = s.store.FormerMembers(ctx); err != nil || len(got) != maxFormerMembers ||
		got[0].MemberID != 100+maxFormerMembers+2 || got[maxFormerMembers-1].MemberID != 103 {
		t.Errorf("%d are kept, from %d to %d: %v", len(got), got[0].MemberID, got[len(got)-1].MemberID, err)
	}
}

func TestRetireMember(t *testing.T) {
	s := newTestServer(t)
	ctx := testContext(t)
	m := Member{Name: "node2", Role: RoleData, Addr: netip.MustParseAddr("10.0.0.2"), Ports: DefaultPorts(), State: StateMember}
	if err := s.store.PutMember(ctx, m); err != nil {
		t.Fatal(err)
	}
	ms, _, err := s.store.Members(ctx)
	if err != nil {
		t.Fatal(err)
	}
	m = ms[1]
	stale := m
	stale.Rev--
	if err := s.store.RetireMember(ctx, stale, newFormerMember("node2", 5, time.Now())); !errors.Is(err, ErrConflict) {
		t.Errorf("an entry that has changed: %v", err)
	}
	if all, err := s.store.FormerMembers(ctx); err != nil || len(all) != 0 {
		t.Errorf("a refusal has left %v, %v", all, err)
	}
	if err := s.store.RetireMember(ctx, m, newFormerMember("node2", 5, time.Now())); err != nil {
		t.Fatal(err)
	}
	ms, _, err = s.store.Members(ctx)
	if err != nil || len(ms) != 1 {
		t.Errorf("node list %v, %v", ms, err)
	}
	if all, err := s.store.FormerMembers(ctx); err != nil || len(all) != 1 || all[0].MemberID != 5 {
		t.Errorf("remembered %v, %v", all, err)
	}
}

func TestRevokeNodeTokens(t *testing.T) {
	s := newTestServer(t)
	ctx := testContext(t)
	ids := map[string]string{}
	for name, spec := range map[string]TokenSpec{
		"for it": {Role: RoleData, Name: "node2"}, "for its place": {Role: RoleData, Replaces: "node2"},
		"spare":   {Role: RoleData, Replaces: "node2"},
		"its own": {Role: RoleData, Uses: 2}, "another's": {Role: RoleData, Name: "node3"}, "anybody's": {Role: RoleWitness},
	} {
		ids[name] = s.createToken(t, spec).ID
	}
	n, err := s.store.RevokeNodeTokens(ctx, "node2", ids["its own"], ids["spare"])
	if err != nil || n != 3 {
		t.Errorf("%d tokens were revoked, %v", n, err)
	}
	infos, err := s.store.Tokens(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var valid []string
	for name, id := range ids {
		if slices.ContainsFunc(infos, func(i TokenInfo) bool { return i.ID == id && i.State == TokenValid }) {
			valid = append(valid, name)
		}
	}
	slices.Sort(valid)
	if d := cmp.Diff([]string{"another's", "anybody's", "spare"}, valid); d != "" {
		t.Errorf("tokens that are valid (-want +got):\n%s", d)
	}
	if n, err := s.store.RevokeNodeTokens(ctx, "node2", ids["its own"], ids["spare"]); err != nil || n != 0 {
		t.Errorf("again: %d, %v", n, err)
	}
}

// A join with a replacement token first removes the old node, but only if all other checks pass.
func TestJoinReplaces(t *testing.T) {
	s := newTestServer(t)
	ctx := testContext(t)
	old := Member{Name: "node2", Role: RoleData, Addr: netip.MustParseAddr("10.0.0.2"), Ports: DefaultPorts(), State: StateMember}
	if err := s.store.PutMember(ctx, old); err != nil {
		t.Fatal(err)
	}
	var calls []Replacement
	var refusal error
	var elapsed atomic.Int64 // the removal takes longer than the token's TTL
	s.srv.Now = func() time.Time { return time.Now().Add(time.Duration(elapsed.Load())) }
	s.srv.Replace = func(ctx context.Context, r Replacement) error {
		calls = append(calls, r)
		if refusal != nil || r.DryRun {
			return refusal
		}
		elapsed.Store(int64(365 * 24 * time.Hour))
		ms, _, err := s.store.Members(ctx)
		if err != nil {
			return err
		}
		for _, m := range ms {
			if m.Name == r.Old {
				return s.store.RetireMember(ctx, m, newFormerMember(r.Old, 5, time.Now()))
			}
		}
		return fmt.Errorf("%s is not on the node list", r.Old)
	}
	memberList := func() (text string) {
		t.Helper()
		ms, _, err := s.store.Members(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range ms {
			text += fmt.Sprintf("%s %s %s; ", m.Name, m.Addr, m.State)
		}
		return text
	}
	const before = "node1 127.0.0.1 member; node2 10.0.0.2 member; "
	tok := s.createToken(t, TokenSpec{Role: RoleData, Replaces: "node2"})
	req := newJoinRequest(t, "node2", RoleData, 2)

	refusal = newError(CodeConflict, "node2 cannot be replaced: it answers")
	if _, err := join(t, tok, req); !errors.Is(err, ErrConflict) {
		t.Errorf("while it answers: %v", err)
	}
	refusal = nil
	wrong := req
	wrong.PGMajor = 9
	if _, err := join(t, tok, wrong); !errors.Is(err, ErrPGMajor) || len(calls) != 1 {
		t.Errorf("with another PostgreSQL: %v, asked %v", err, calls)
	}
	dry := req
	dry.DryRun = true
	if err := CheckJoin(ctx, tok, func(Hello) (JoinRequest, error) { return dry, nil }, noRetry); err != nil {
		t.Errorf("would it be taken in: %v", err)
	}
	if got := memberList(); got != before || len(calls) != 2 || !calls[1].DryRun {
		t.Errorf("before the join: %s, asked %v", got, calls)
	}
	resp, err := join(t, tok, req)
	if err != nil {
		t.Fatal(err)
	}
	elapsed.Store(0)
	if _, err := join(t, tok, req); err != nil {
		t.Errorf("the same again: %v", err)
	}
	if len(calls) != 3 || calls[2].Old != "node2" || calls[2].Token != tok.ID || calls[2].DryRun || calls[2].New.Name != "node2" {
		t.Errorf("asked %+v", calls)
	}
	if got, want := memberList(), "node1 127.0.0.1 member; node2 10.0.0.2 joining; "; got != want {
		t.Errorf("after the join: %s", got)
	}
	if len(resp.Members) != 2 {
		t.Errorf("the answer names %v", resp.Members)
	}
}
