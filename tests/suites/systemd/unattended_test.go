//go:build full && extended

package systemd_test

import "testing"

// TestUnattendedInstallation sets up three hosts with each template in contrib.
func TestUnattendedInstallation(t *testing.T) {
	cs := &clusterSuite{}
	runScenarios(t, cs.boot, []scenario{
		{"Ansible role", nil, cs.testAnsibleRole},
		{"cloud-init", nil, cs.testCloudInit},
	})
}
