//go:build integration || full

package patroni

import "testing"

// The module's version must match the version that the binary prints.
func TestModuleVersion(t *testing.T) {
	want, err := InstalledVersion(t.Context(), BinaryPath)
	must(t, err)
	if got, err := ModuleVersion(); err != nil || got != want {
		t.Errorf("got %v, %v; %s says %v", got, err, BinaryPath, want)
	}
}
