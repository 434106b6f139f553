//go:build integration || full

package upgrade

import (
	"path/filepath"
	"testing"

	"pgha/tests/kit/testbed"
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

// buildRelease builds a released binary from the git history.
func (u *upgradeSuite) buildRelease(t *testing.T, r release) {
	t.Helper()
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	err = testbed.BuildRelease(timeoutContext(t, 4*waitTimeout), root, r.commit, r.versionVariable+"="+r.version, u.binaryPath(r.version))
	if err != nil {
		t.Fatal(err)
	}
}
