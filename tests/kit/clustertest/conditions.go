package clustertest

import (
	"fmt"
	"strings"
	"testing"

	"pgha/api"
)

// HasCondition reports whether the status has the code, and has it for each of the given nodes.
func HasCondition(s api.Status, code api.Code, nodes ...string) bool {
	for _, node := range nodes {
		if !s.Conditions.On(node).Has(code) {
			return false
		}
	}
	return s.Conditions.Has(code)
}

// AwaitCondition waits until [HasCondition] holds for the status on a host.
func (c *Cluster) AwaitCondition(t *testing.T, host string, code api.Code, nodes ...string) api.Status {
	t.Helper()
	return c.AwaitStatus(t, host, fmt.Sprint("the condition ", code, " ", nodes),
		func(s api.Status) bool { return HasCondition(s, code, nodes...) })
}

// PendingPrograms returns the updated programs that wait for a restart on a node, separated by spaces.
func PendingPrograms(s api.Status, node string) string {
	var programs []string
	for _, m := range s.Members {
		if m.Name == node && HasCondition(s, api.CodePackagesPending, node) {
			for _, p := range m.RestartPending {
				programs = append(programs, p.Part)
			}
		}
	}
	return strings.Join(programs, " ")
}
