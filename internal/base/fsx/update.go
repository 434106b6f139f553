package fsx

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// sectorSize is the unit that every disk writes atomically.
const sectorSize = 512

// UpdateJSON is like WriteJSON, for a small file in which a few digits change every few seconds. It overwrites in place if the
// change is within one sector, because a new file costs three times the I/O.
func UpdateJSON(path string, v any, mode fs.FileMode) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	data = append(data, '\n')
	if old, err := os.ReadFile(path); err == nil {
		// Unchanged content is rewritten too: after a failed sync it may be only in memory.
		if from, to, ok := diffWithinSector(old, data); ok && overwrite(path, data[from:to], int64(from)) == nil {
			return nil
		}
	}
	return WriteFile(path, data, mode, KeepOwner, KeepOwner)
}

// diffWithinSector returns the range in which two equally long contents differ, if it lies within one sector.
func diffWithinSector(old, data []byte) (from, to int, ok bool) {
	if len(old) != len(data) {
		return 0, 0, false
	}
	for to = len(data); to > 0 && old[to-1] == data[to-1]; {
		to--
	}
	for from < to && old[from] == data[from] {
		from++
	}
	return from, to, from < to && from/sectorSize == (to-1)/sectorSize
}

func overwrite(path string, data []byte, offset int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	_, err = f.WriteAt(data, offset)
	if err == nil {
		err = unix.Fdatasync(int(f.Fd()))
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}
