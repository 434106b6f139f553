package upgrade

import (
	"testing"

	"pgha/api"
)

func TestNoDowngradeWithServerCert(t *testing.T) {
	nodes := []upgradeNode{{name: "n1", version: "v1.1.0", reachable: true, serverCert: true}}
	for version, ok := range map[string]bool{"v1.0.0": false, "5a35754": false, "v1.2.0": true} {
		if _, err := planUpgrade(nodes, api.UpgradeRequest{Version: version, AllowOlder: true}); (err == nil) != ok {
			t.Errorf("%s: %v", version, err)
		}
	}
}
