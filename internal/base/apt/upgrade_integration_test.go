//go:build integration || full

package apt

import "testing"

// TestCandidates queries the real apt and needs the packages installed.
func TestCandidates(t *testing.T) {
	got, err := Candidates(t.Context(), "haproxy", "patroni", "no-such-package-at-all")
	if err != nil {
		t.Fatal(err)
	}
	if got["haproxy"].Installed == "" || got["patroni"].Installed == "" || len(got) != 2 {
		t.Errorf("versions are %v", got)
	}
}
