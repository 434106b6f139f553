package procstat

import (
	"os"
	"path/filepath"
	"testing"

	"pgha/tests/kit/must"
)

func TestActivityCountsWrites(t *testing.T) {
	const size = 1 << 20
	before, err := ReadActivity(os.Getpid())
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(filepath.Join(t.TempDir(), "file"), make([]byte, size), 0o600))
	after, err := ReadActivity(os.Getpid())
	must.Succeed(t, err)
	if after.Bytes < before.Bytes+size || after.State == 0 {
		t.Errorf("before the write: %+v; after it: %+v", before, after)
	}
}
