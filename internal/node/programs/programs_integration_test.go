//go:build integration || full

package programs

import (
	"testing"

	"pgha/internal/pg/patroni"
)

// A package may have replaced Patroni since the daemon started: what would start counts.
func TestPatroniVersion(t *testing.T) {
	want, err := patroni.ModuleVersion()
	if err != nil {
		t.Fatal(err)
	}
	ps := bare(t)
	ps.version = patroni.Version{Major: 2}
	if got := ps.PatroniVersion(); got != want.String() {
		t.Errorf("Patroni is %s, want %s", got, want)
	}
}
