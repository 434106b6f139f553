//go:build full

package systemd_test

import (
	"testing"

	"pgha/tests/kit/machine"
)

// scenario is a subtest that can be selected alone with -run.
type scenario struct {
	name    string
	prepare func(*testing.T) // establishes the precondition if it is missing; nil if newly booted machines suffice
	run     func(*testing.T)
}

// runScenarios runs the scenarios in order on the machines that boot returns. After a failure the
// state of the machines is unknown, so they are shut down and boot is called again.
func runScenarios(t *testing.T, boot func(*testing.T) []*machine.Machine, scenarios []scenario) {
	t.Helper()
	var machines []*machine.Machine
	for _, s := range scenarios {
		if machines == nil {
			machines = boot(t)
		}
		passed := t.Run(s.name, func(t *testing.T) {
			if s.prepare != nil {
				s.prepare(t)
			}
			s.run(t)
		})
		if passed {
			continue
		}
		for _, m := range machines {
			m.Close()
		}
		machines = nil
	}
}
