//go:build integration || full

package daemon

import (
	"testing"

	"pgha/internal/ops"
)

func TestEveryOperationHasPlan(t *testing.T) {
	var specs []ops.Spec
	for _, f := range openTestDaemon(t).features {
		specs = append(specs, f.Operations...)
	}
	for _, spec := range specs {
		if spec.Plan == nil {
			t.Errorf("%s has no plan", spec.Name)
		}
	}
}
