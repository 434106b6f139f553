//go:build integration || full

package upgrade

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// release is a published version whose clusters the binary under test must take over.
type release struct {
	commit, version string
	versionVariable string // for the linker's -X
}

// newReleasedCluster creates a cluster in which every node runs the release.
func newReleasedCluster(t *testing.T, r release, initArgs ...string) *upgradeSuite {
	t.Helper()
	u := newUpgradeSuite(t)
	u.buildRelease(t, r)
	u.createCluster(t, r.version, initArgs...)
	return u
}

// buildRelease builds a released binary from the git history. It uses the current go.mod, whose modules are already cached.
func (u *upgradeSuite) buildRelease(t *testing.T, r release) {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	source := t.TempDir()
	archive := filepath.Join(source, "source.tar")
	// Another user may own the clone.
	if out, err := exec.CommandContext(timeoutContext(t, waitTimeout), "git", "-c", "safe.directory=*", "-C", root,
		"archive", "-o", archive, r.commit).CombinedOutput(); err != nil {
		t.Fatalf("cannot read the released commit %s: use a git clone with the whole history (git fetch --unshallow): %v: %s",
			r.commit, err, bytes.TrimSpace(out))
	}
	if out, err := exec.CommandContext(timeoutContext(t, waitTimeout), "tar", "-C", source, "-xf", archive).CombinedOutput(); err != nil {
		t.Fatalf("unpack the released source: %v: %s", err, out)
	}
	// Use the Makefile's flags to reuse its build cache.
	cmd := exec.CommandContext(timeoutContext(t, 3*waitTimeout), "go", "build", "-modfile", filepath.Join(root, "go.mod"),
		"-trimpath", "-tags", "urfave_cli_no_docs",
		"-buildvcs=false", "-ldflags", "-s -w -X "+r.versionVariable+"="+r.version, "-o", u.binaryPath(r.version), "./cmd/pgha")
	cmd.Dir, cmd.Env = source, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the released program: %v: %s", err, out)
	}
}
