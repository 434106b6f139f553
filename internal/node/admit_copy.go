package node

import (
	"fmt"

	"pgha/internal/base/diskuse"
	"pgha/internal/model/config"
)

// AdmitCopy refuses to write size bytes if the disk would then be at a worse level than limit. The caller adds its other ways forward.
//
// The limit is [diskuse.Roomy], so that no copy costs a backup, or [diskuse.Low] for a recovery that has no alternative.
func AdmitCopy(space diskuse.Space, size uint64, limit diskuse.Level) error {
	margin := space.Margin(limit)
	if size == 0 || space.Free >= size+margin {
		return nil
	}
	return fmt.Errorf("the copy takes %s and must leave %s free, but only %s is free: free up more than %s or enlarge the disk",
		config.FormatBytes(size), config.FormatBytes(margin), config.FormatBytes(space.Free), config.FormatBytes(size+margin-space.Free))
}
