package pgtool

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// maxOutput limits each captured stream. For a damaged database, pg_amcheck prints a line per row.
	maxOutput = 4 << 20
	// excerptLines is the number of lines that an error quotes from each end of the output.
	excerptLines = 6
)

// Tools runs the programs of one PostgreSQL version.
type Tools struct {
	BinDir string
	// Command creates a process that runs as PostgreSQL's user.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Dir is the working directory. If it is empty, Command's choice applies.
	Dir string
}

// Output holds the first 4 MB of each stream of a program.
type Output struct{ Stdout, Stderr string }

// Run runs a program from BinDir. It returns the output on failure too; the error quotes the first and last lines.
func (t Tools) Run(ctx context.Context, program string, args ...string) (Output, error) {
	var stdout, stderr limitedBuffer
	cmd := t.Command(ctx, filepath.Join(t.BinDir, program), args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = cmp.Or(t.Dir, cmd.Dir), &stdout, &stderr
	cmd.WaitDelay = time.Minute // a server that the program started may hold the pipes open
	err := cmd.Run()
	out := Output{string(stdout), string(stderr)}
	if err != nil {
		return out, fmt.Errorf("run %s: %w: %s", program, err, excerpt(out.Stdout+out.Stderr))
	}
	return out, nil
}

func excerpt(text string) string {
	lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })
	if len(lines) > 2*excerptLines {
		lines = slices.Replace(lines, excerptLines, len(lines)-excerptLines, "...")
	}
	for i, line := range lines {
		lines[i] = strings.TrimSpace(line)
	}
	return strings.Join(lines, "; ")
}

type limitedBuffer []byte

// Write discards all bytes beyond maxOutput.
func (b *limitedBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), maxOutput-len(*b))]...)
	return len(p), nil
}
