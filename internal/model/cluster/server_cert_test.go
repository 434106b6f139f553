package cluster

import "testing"

func TestJoinWithServerCert(t *testing.T) {
	installed := ServerCert{Chain: []byte("chain")}
	for _, c := range []struct {
		cert    ServerCert
		role    NodeRole
		version string
		ok      bool
	}{
		{installed, RoleData, "v1.1.0", true},
		{installed, RoleData, "v1.0.0", false},
		{installed, RoleWitness, "v1.0.0", true},
		{ServerCert{}, RoleData, "v1.0.0", true},
	} {
		if err := c.cert.checkJoin(JoinRequest{Role: c.role, Version: c.version}, "v1.1.0"); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
