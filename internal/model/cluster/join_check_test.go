package cluster

import (
	"errors"
	"testing"
	"time"
)

func TestCheckJoinChangesNothing(t *testing.T) {
	s := newTestServer(t)
	tok := s.createToken(t, TokenSpec{Role: RoleData})
	req := newJoinRequest(t, "node2", RoleData, 2)
	build := func(Hello) (JoinRequest, error) { return req, nil }
	before := dumpEtcd(t)
	if err := CheckJoin(testContext(t), tok, build, JoinOptions{}); err != nil {
		t.Errorf("good token: %v", err)
	}
	assertEtcdUnchanged(t, before)
	ahead := JoinOptions{Now: func() time.Time { return time.Now().Add(time.Minute) }}
	if err := CheckJoin(testContext(t), tok, build, ahead); !errors.Is(err, ErrClockSkew) {
		t.Errorf("clocks apart: %v", err)
	}
	req.Name = "node1"
	if err := CheckJoin(testContext(t), tok, build, JoinOptions{}); !errors.Is(err, ErrNameTaken) {
		t.Errorf("name of a member: %v", err)
	}
	tok.Pin[0] ^= 1
	if err := CheckJoin(testContext(t), tok, build, JoinOptions{}); !errors.Is(err, ErrPinMismatch) {
		t.Errorf("wrong pin: %v", err)
	}
	assertEtcdUnchanged(t, before)
}
