package datacheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// maxWholeFiles limits one call of [ReadWhole].
const maxWholeFiles = 100

// ReadWhole returns files of pg_xact, or files pg_filenode.map. One that is missing, or that the disk cannot return, is empty.
func ReadWhole(dataDir string, files []string) (contents [][]byte, err error) {
	if len(files) > maxWholeFiles {
		return nil, fmt.Errorf("a request may name %d files, not %d", maxWholeFiles, len(files))
	}
	for _, file := range files {
		isMap := relationFilePattern.MatchString(file) && isFilenodeMap(file)
		if !isMap && !statusFilePattern.MatchString(file) {
			return nil, fmt.Errorf("%q is neither in pg_xact nor a pg_filenode.map", file)
		}
		data, err := readSmall(dataDir, file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !isDiskError(err) {
			return nil, err
		}
		contents = append(contents, data)
	}
	return contents, nil
}

// readWhole asks the copy for any number of files.
func (c Copy) readWhole(ctx context.Context, files ...string) (contents [][]byte, err error) {
	for batch := range slices.Chunk(files, maxWholeFiles) {
		part, err := c.ReadWhole(ctx, batch)
		if err != nil {
			return nil, fmt.Errorf("read the files of %s: %w", c.Name, err)
		}
		if len(part) != len(batch) {
			return nil, fmt.Errorf("%s has returned %d of %d files", c.Name, len(part), len(batch))
		}
		contents = append(contents, part...)
	}
	return contents, nil
}

// filesIn returns a copy on this host, without a server.
func filesIn(name, dataDir string) Copy {
	return Copy{
		Name:      name,
		Probe:     func(ctx context.Context, req ProbeRequest) ([]Contents, error) { return Probe(ctx, dataDir, req) },
		ReadWhole: func(_ context.Context, files []string) ([][]byte, error) { return ReadWhole(dataDir, files) },
	}
}
