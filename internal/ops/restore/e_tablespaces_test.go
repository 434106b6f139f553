package restore

import (
	"strings"
	"testing"
)

func TestDecideOverwrite(t *testing.T) {
	wal, fast, slow := linkedDir{walDir, "/wal"}, linkedDir{tablespaceLinkDir + "/1", "/fast"}, linkedDir{tablespaceLinkDir + "/2", "/slow"}
	for _, tc := range []struct {
		name            string
		current, backup []linkedDir
		want            string // error substring
	}{
		{"the same", []linkedDir{fast, wal}, []linkedDir{wal, fast}, ""},
		{"one was dropped", []linkedDir{wal}, []linkedDir{wal, fast}, ""},
		{"one is new", []linkedDir{wal, fast, slow}, []linkedDir{wal, fast}, "the tablespace in /slow was created after the backup"},
	} {
		if err := checkTablespacesInBackup(tc.current, tc.backup); (err == nil) != (tc.want == "") ||
			err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}
