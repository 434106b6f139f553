//go:build integration || full

package daemon

import (
	"testing"
)

// TestPlans: every operation can say beforehand what it would do.
func TestPlans(t *testing.T) {
	for _, spec := range opened(t).operations() {
		if spec.Plan == nil {
			t.Errorf("%s has no plan", spec.Name)
		}
	}
}
