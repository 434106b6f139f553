package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"pgha/internal/base/fsx"
	"pgha/tests/kit/cache"
	"pgha/tests/kit/machine"
)

// progress is a scan's checkpoint. It is stored with the disks, so that an interrupted scan of the same binary resumes.
type progress struct {
	dir string

	Image  image   `json:"image"`
	Hosts  []image `json:"hosts"` // parallel to Result.Runs
	Result Result  `json:"result"`
}

// loadProgress returns the checkpoint of an earlier scan of bin, or an empty checkpoint.
func loadProgress(bin string) (*progress, error) {
	program, err := os.ReadFile(bin)
	if err != nil {
		return nil, fmt.Errorf("read program: %w", err)
	}
	p := &progress{
		dir:    filepath.Join(cache.Dir(), fmt.Sprintf("scan-%s-%.6x", machine.Suite(), sha256.Sum256(program))),
		Result: Result{Suite: machine.Suite(), Date: time.Now().UTC().Format(time.DateOnly)},
	}
	err = fsx.ReadJSON(p.file(), p)
	if errors.Is(err, fs.ErrNotExist) {
		return p, errors.Join(os.RemoveAll(p.dir), os.MkdirAll(p.dir, 0o700))
	}
	logf("go on with what there is in %s", p.dir)
	return p, err
}

func (p *progress) file() string { return filepath.Join(p.dir, "progress.json") }

func (p *progress) save() error { return fsx.WriteJSON(p.file(), p, 0o600) }
