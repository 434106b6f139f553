package testbed

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// BuildRelease builds the binary out from a commit of the clone at root, whose go.mod it uses because those modules are cached.
// setVersion is the argument of the linker's -X. The paths must be absolute.
func BuildRelease(ctx context.Context, root, commit, setVersion, out string) error {
	source, err := os.MkdirTemp("", "pgha-release-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(source) }()
	archive := filepath.Join(source, "source.tar")
	// Another user may own the clone.
	git := exec.CommandContext(ctx, "git", "-c", "safe.directory=*", "-C", root, "archive", "-o", archive, commit)
	if text, err := git.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot read the released commit %s: use a git clone with the whole history (git fetch --unshallow): %w: %s",
			commit, err, bytes.TrimSpace(text))
	}
	if text, err := exec.CommandContext(ctx, "tar", "-C", source, "-xf", archive).CombinedOutput(); err != nil {
		return fmt.Errorf("unpack the released source: %w: %s", err, text)
	}
	// Use the Makefile's flags to reuse its build cache.
	build := exec.CommandContext(ctx, "go", "build", "-modfile", filepath.Join(root, "go.mod"), "-trimpath", "-tags", "urfave_cli_no_docs",
		"-buildvcs=false", "-ldflags", "-s -w -X "+setVersion, "-o", out, "./cmd/pgha")
	build.Dir, build.Env = source, append(os.Environ(), "CGO_ENABLED=0")
	if text, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build the released program: %w: %s", err, text)
	}
	return nil
}
