package shifted

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"pgha/tests/kit/clock"
)

// redirectClock makes the runtime add the int64 at offset to the seconds of the wall clock.
func redirectClock(offset *byte)

func init() {
	file, err := os.Open(filepath.Join(clock.HostDir, clock.OffsetFile))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		panic(err)
	}
	defer func() { _ = file.Close() }()
	offset, err := syscall.Mmap(int(file.Fd()), 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic(err)
	}
	redirectClock(&offset[0])
}
