package postgres

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"pgha/internal/base/fsx"
)

// DataFileLimit is more bytes than the version or the control file has.
const DataFileLimit = 1 << 16

// ReadDataFile reads one of PostgreSQL's small files. The directory belongs to
// PostgreSQL's user, who could put there a link to what root alone may read, or
// something that is no file.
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
	case !st.Mode().IsRegular() || st.Size() > DataFileLimit:
		return nil, fmt.Errorf("%s in %s is none of PostgreSQL's files", name, dir)
	}
	return io.ReadAll(io.LimitReader(f, DataFileLimit))
}
