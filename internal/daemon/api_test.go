package daemon

import (
	"strings"
	"testing"

	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

func TestIsPeer(t *testing.T) {
	n := newBareDaemon(config.File{})
	n.State.ClusterID = "here"
	for _, tc := range []struct {
		id   pki.Identity
		want string
	}{
		{pki.Identity{ClusterID: "here", Node: "n2", Role: pki.RoleNode}, ""},
		{pki.Identity{ClusterID: "there", Node: "n2", Role: pki.RoleNode}, "to cluster there, but this is cluster here"},
		{pki.Identity{ClusterID: "here", Node: "n2", Role: pki.RolePatroni}, "has the role patroni"},
	} {
		err := n.VerifyPeer(tc.id)
		if (tc.want == "") != (err == nil) || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("IsPeer(%v) = %v, want %q", tc.id, err, tc.want)
		}
	}
}
