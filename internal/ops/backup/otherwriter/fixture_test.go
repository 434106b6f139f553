package otherwriter

import (
	"context"

	"pgha/internal/model/cluster"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/tests/kit/backuptest"
)

// newDetector returns the Detector of a node that is in the generation behind the pointer.
func newDetector(number *uint64) *Detector {
	n, cache, repos := backuptest.NewNode(&backuptest.Engine{}, -1)
	n.EncryptionKey = &cluster.SealingKey{1}
	state := func(context.Context) ([]byte, error) { return []byte("state"), nil }
	generation := func() selffence.Generation { return selffence.Generation{Number: *number} }
	return New(n, cache, repos, recoverybundle.New(n, cache, repos, state, generation), generation, nil)
}
