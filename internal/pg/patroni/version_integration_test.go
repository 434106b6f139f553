//go:build integration || full

package patroni

import (
	"testing"

	"pgha/tests/kit/must"
)

// The module's version must match the version that the binary prints.
func TestModuleVersion(t *testing.T) {
	want, err := InstalledVersion(t.Context(), BinaryPath)
	must.Succeed(t, err)
	if got, err := ModuleVersion(); err != nil || got != want {
		t.Errorf("got %v, %v; %s says %v", got, err, BinaryPath, want)
	}
}
