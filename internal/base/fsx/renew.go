package fsx

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// sector is what every disk writes whole or not at all.
const sector = 512

// RenewJSON is WriteJSON for a small file of which a few digits change every few seconds. Where these
// are within one sector it overwrites them: a new file costs the disk three times as much.
func RenewJSON(path string, v any, mode fs.FileMode) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	data = append(data, '\n')
	if was, err := os.ReadFile(path); err == nil {
		// What could not be synced may be in memory alone, and is written anew.
		if from, to, ok := within(was, data); ok && overwrite(path, data[from:to], int64(from)) == nil {
			return nil
		}
	}
	return WriteFile(path, data, mode, Keep, Keep)
}

// within says from where to where two contents of the same length differ, if that is in one sector.
func within(was, data []byte) (from, to int, ok bool) {
	if len(was) != len(data) {
		return 0, 0, false
	}
	for to = len(data); to > 0 && was[to-1] == data[to-1]; {
		to--
	}
	for from < to && was[from] == data[from] {
		from++
	}
	return from, to, from < to && from/sector == (to-1)/sector
}

func overwrite(path string, data []byte, at int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	_, err = f.WriteAt(data, at)
	if err == nil {
		err = unix.Fdatasync(int(f.Fd()))
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}
