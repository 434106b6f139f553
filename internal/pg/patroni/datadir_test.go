package patroni

import (
	"os"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

func TestInspectDataDirEdgeCases(t *testing.T) {
	dir := t.TempDir()
	must.Succeed(t, os.Mkdir(dir+"/lost+found", 0o700))
	must.Succeed(t, os.WriteFile(dir+"/.hidden", nil, 0o600))
	if info, err := InspectDataDir(dir); err != nil || info.State != DataDirEmpty {
		t.Errorf("a fresh file system: %+v, %v", info, err)
	}
	if _, err := InspectDataDir(dir + "/.hidden"); err == nil || !strings.Contains(err.Error(), "not a directory") {
		t.Errorf("a file: %v", err)
	}
	must.Succeed(t, os.WriteFile(dir+"/PG_VERSION", []byte("fifteen"), 0o600))
	if info, err := InspectDataDir(dir); err != nil || info.State != DataDirPartial {
		t.Errorf("a damaged PG_VERSION: %+v, %v", info, err)
	}
}
