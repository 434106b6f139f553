package programs

import (
	"crypto/x509"
	"testing"

	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

func TestRestartIsHarmfulWithoutSuccessor(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*patroni.ClusterView)
		harmful bool
	}{
		"an eligible replica": {func(*patroni.ClusterView) {}, false},
		"tagged":              {func(v *patroni.ClusterView) { v.Members[1].Tags = map[string]any{"nofailover": true} }, true},
		"stopped":             {func(v *patroni.ClusterView) { v.Members[1].State = "stopped" }, true},
		"not in sync":         {func(v *patroni.ClusterView) { v.Config = map[string]any{"synchronous_mode": true} }, true},
	} {
		v := patroni.ClusterView{Leader: "n1", Members: []patroni.MemberKey{
			{Name: "n1", Role: patroni.RoleLeader, State: "running"}, {Name: "n2", Role: patroni.RoleReplica, State: "streaming"},
		}}
		c.change(&v)
		if got := isRestartHarmful(x509.CertificateInvalidError{Reason: x509.Expired}, node.World{View: v}, "n1"); got != c.harmful {
			t.Errorf("%s: harmful is %t", name, got)
		}
	}
}
