package pgtool

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"pgha/internal/base/run"
)

// Tools runs the programs of one PostgreSQL version.
type Tools struct {
	BinDir string
	// Command creates a process that runs as PostgreSQL's user.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Dir is the working directory. If it is empty, Command's choice applies.
	Dir string
}

// Run runs a program from BinDir. It returns the output on failure too; the error quotes the cause.
func (t Tools) Run(ctx context.Context, program string, args ...string) (run.Result, error) {
	cmd := t.Command(ctx, filepath.Join(t.BinDir, program), args...)
	cmd.Dir = cmp.Or(t.Dir, cmd.Dir)
	cmd.WaitDelay = time.Minute // a server that the program started may hold the pipes open
	out, err := run.CaptureWork(ctx, cmd)
	if err != nil {
		return out, fmt.Errorf("run %s: %w", program, err)
	}
	return out, nil
}
