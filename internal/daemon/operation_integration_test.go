//go:build integration || full

package daemon

import (
	"testing"
)

func TestEveryOperationHasPlan(t *testing.T) {
	for _, spec := range openTestDaemon(t).operations() {
		if spec.Plan == nil {
			t.Errorf("%s has no plan", spec.Name)
		}
	}
}
