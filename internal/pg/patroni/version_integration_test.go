//go:build integration || full

package patroni

import "testing"

// What Python would load is what the program says.
func TestModuleVersion(t *testing.T) {
	want, err := InstalledVersion(t.Context(), Program)
	must(t, err)
	if got, err := ModuleVersion(); err != nil || got != want {
		t.Errorf("got %v, %v; %s says %v", got, err, Program, want)
	}
}
