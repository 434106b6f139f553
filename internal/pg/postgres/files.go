package postgres

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"pgha/internal/base/fsx"
)

// MaxDataFileSize is a limit in bytes that exceeds the size of the version and control files.
const MaxDataFileSize = 1 << 16

// ReadDataFile safely reads one of PostgreSQL's small files. PostgreSQL's user owns the directory and could plant a special file,
// or a symlink to a file that only root may read.
func ReadDataFile(dir, name string) (data []byte, err error) {
	root, err := fsx.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	st, err := f.Stat()
	switch {
	case err != nil:
		return nil, err
	case !st.Mode().IsRegular() || st.Size() > MaxDataFileSize:
		return nil, fmt.Errorf("%s in %s is too large or not a regular file", name, dir)
	}
	return io.ReadAll(io.LimitReader(f, MaxDataFileSize))
}
