//go:build full && extended

package operations

import "testing"

// TestEvents tests the web page, then powers off the primary. All nodes, including the returning one, must list the same events,
// and Prometheus must alert.
func TestEvents(t *testing.T) {
	r := sharedRig(t)
	r.Step(t, "web page", r.testWebPage)
	r.Scenario(t, "loss of the primary", r.testFailoverReporting)
}
