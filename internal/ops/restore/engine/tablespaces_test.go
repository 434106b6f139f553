package engine

import (
	"strings"
	"testing"

	"pgha/internal/ops/restore/datadirs"
)

func TestDecideOverwrite(t *testing.T) {
	wal := datadirs.Linked{Link: datadirs.WALDir, Path: "/wal"}
	fast := datadirs.Linked{Link: datadirs.TablespaceLinkDir + "/1", Path: "/fast"}
	slow := datadirs.Linked{Link: datadirs.TablespaceLinkDir + "/2", Path: "/slow"}
	for _, tc := range []struct {
		name            string
		current, backup []datadirs.Linked
		want            string // error substring
	}{
		{"the same", []datadirs.Linked{fast, wal}, []datadirs.Linked{wal, fast}, ""},
		{"one was dropped", []datadirs.Linked{wal}, []datadirs.Linked{wal, fast}, ""},
		{"one is new", []datadirs.Linked{wal, fast, slow}, []datadirs.Linked{wal, fast},
			"the tablespace in /slow was created after the backup"},
	} {
		if err := CheckTablespacesInBackup(tc.current, tc.backup); (err == nil) != (tc.want == "") ||
			(err != nil && !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}
