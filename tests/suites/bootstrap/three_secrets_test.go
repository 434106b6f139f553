//go:build full

package bootstrap

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"pgha/tests/kit/clustertest"
)

// testNoLeakedSecrets checks that the earlier scenarios left no secret outside its proper place, and none on the witness.
func (c *threeNodeCluster) testNoLeakedSecrets(t *testing.T) {
	tokens := clustertest.Secrets{} // entered once, never stored
	tokens.AddToken(t, "n2's token", c.BootstrapResult.Data.Token)
	tokens.AddToken(t, "the witness's token", c.BootstrapResult.Witness.Token)
	for _, h := range clusterHosts {
		found := clustertest.FindSecrets(t, c.Bed, h, false, tokens)
		if h == "witness" {
			for _, owner := range []string{"n1", "n2"} {
				found = append(found, clustertest.FindSecrets(t, c.Bed, h, false, clustertest.LoadSecrets(t, c.Bed, owner))...)
			}
		} else {
			found = append(found, clustertest.FindSecrets(t, c.Bed, h, true, clustertest.LoadSecrets(t, c.Bed, h))...)
		}
		for _, f := range found {
			t.Error(f)
		}
	}
	for _, name := range []string{"sealing.key", "ca.key.sealed", "secrets.sealed", "stats-password",
		"node.pem", "patroni.pem", "postgres.pem", "haproxy.pem", "admin.pem"} {
		for _, dir := range []string{"/var/lib/pgha", "/var/lib/pgha/pki"} {
			if _, err := os.Stat(c.Host("witness").Path(filepath.Join(dir, name))); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the witness has %s in %s: %v", name, dir, err)
			}
		}
	}
}
