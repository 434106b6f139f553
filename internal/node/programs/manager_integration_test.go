//go:build integration || full

package programs

import (
	"testing"

	"pgha/internal/pg/patroni"
)

// Patroni may have been upgraded since the daemon started; the version on disk counts.
func TestPatroniVersion(t *testing.T) {
	want, err := patroni.ModuleVersion()
	if err != nil {
		t.Fatal(err)
	}
	ps := newTestManager(t)
	ps.version = patroni.Version{Major: 2}
	if got := ps.PatroniVersion(); got != want.String() {
		t.Errorf("Patroni is %s, want %s", got, want)
	}
}
