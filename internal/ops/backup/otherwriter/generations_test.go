package otherwriter

import (
	"slices"
	"testing"

	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/must"
)

// A returning host must find the later generation, even after storing its own bundle under the same node name.
func TestBundleOfLaterGeneration(t *testing.T) {
	generation := uint64(1)
	b := newDetector(&generation)
	var observed []uint64
	b.observeGeneration = func(g selffence.Generation) bool {
		observed = append(observed, g.Number)
		return g.Number < generation
	}
	store, backups := backuptest.Attacher{Files: map[string][]byte{}}, []pgbackrest.Backup{{Label: "a"}}
	for _, generation = range []uint64{1, 2} {
		must.Succeed(t, b.CheckBundles(t.Context(), store, repository.External, backups))
	}
	generation, observed = 1, nil
	must.Succeed(t, b.bundles.Store(t.Context(), store, repository.External))
	must.Succeed(t, b.CheckBundles(t.Context(), store, repository.External, backups))
	if !slices.Equal(observed, []uint64{1, 2}) {
		t.Errorf("found the generations %v", observed)
	}
}
