//go:build full

package pgbackrest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

// A large database's WAL listing exceeds maxOutputBytes. Padding replaces most entries here, which would be slow to parse.
func TestLargeArchiveListing(t *testing.T) {
	const files = 100_000
	const file = `"0000000100000000/000000010000%012.0f-da39a3ee5e6b4b0d3255bfef95601890afd80709.zst":{"type":"file","size":16777216,"time":1797861418}`
	for _, tc := range []struct {
		name, script string
		files        int
		err          string
	}{
		{"whole", fmt.Sprintf(`echo '{".":{"type":"path"}'; seq -f ',%s%s' %d; echo '}'`,
			file, strings.Repeat(" ", maxOutputBytes/files), files), files, ""},
		{"without an end", `echo '{".":{"type":"path"}'`, 0, "EOF"},
		{"no list", "echo no; seq 100000", 0, "invalid character"},
		{"refused", "echo '{'; echo 'ERROR: [032]: no' >&2; exit 32", 0, "(error 32)"},
	} {
		r := Runner{Program: filepath.Join(t.TempDir(), "program")}
		must.Succeed(t, os.WriteFile(r.Program, []byte("#!/bin/sh\n"+tc.script+"\n"), 0o700))
		a, err := r.Archive(t.Context(), 1, "15-1")
		if len(a.Segments) != tc.files || (err == nil) != (tc.err == "") || err != nil && !strings.Contains(err.Error(), tc.err) {
			t.Errorf("%s: %d WAL files, %v, want %d and %q", tc.name, len(a.Segments), err, tc.files, tc.err)
		}
	}
}
