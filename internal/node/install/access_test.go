package install

import (
	"io/fs"
	"strings"
	"testing"
)

func TestDecideAccess(t *testing.T) {
	const pg = 105
	file := guarded{path: "/f", mode: 0o600}
	secret := guarded{path: "/k", mode: 0o600, uid: pg, gid: pg, worth: key, cure: "make a new one"}
	conf := guarded{path: "/c", mode: 0o640, gid: pg, worth: password}
	open := guarded{path: "/o", mode: 0o644}
	dir := guarded{path: "/d", dir: true, mode: 0o711}
	for what, tc := range map[string]struct {
		want guarded
		have observed
		do   accessAction
		says string
	}{
		"as wanted":                         {file, observed{0o600, 0, 0}, accessFine, ""},
		"less than wanted":                  {file, observed{0o400, 0, 0}, accessFine, ""},
		"open to root's group":              {file, observed{0o660, 0, 0}, accessFine, ""},
		"readable, worth nothing":           {file, observed{0o644, 0, 0}, accessMend, "could be read by others (mode 0644"},
		"another group":                     {file, observed{0o640, 0, pg}, accessMend, "group 105"},
		"another group that may do nothing": {file, observed{0o600, 0, pg}, accessFine, ""},
		"writable":                          {file, observed{0o602, 0, 0}, accessRefuse, "can be changed by others"},
		"writable by another group":         {file, observed{0o620, 0, pg}, accessRefuse, "can be changed by others"},
		"somebody else's":                   {file, observed{0o600, 1000, 0}, accessRefuse, "belongs to user 1000"},
		"a link":                            {file, observed{fs.ModeSymlink | 0o777, 0, 0}, accessRefuse, "symbolic link"},
		"a directory":                       {file, observed{fs.ModeDir | 0o700, 0, 0}, accessRefuse, "is a directory"},
		"a socket":                          {file, observed{fs.ModeSocket | 0o600, 0, 0}, accessRefuse, "special file"},
		"a key":                             {secret, observed{0o600, pg, pg}, accessFine, ""},
		"a key that others may read":        {secret, observed{0o644, pg, pg}, accessRefuse, "then make a new one"},
		"a key that its group may read":     {secret, observed{0o640, pg, pg}, accessRefuse, "chown 105:105 /k && chmod 0600 /k"},
		"a key that others may write":       {secret, observed{0o602, pg, pg}, accessRefuse, "can be changed"},
		"a key of root":                     {secret, observed{0o600, 0, 0}, accessRefuse, "belongs to user 0"},
		"a password":                        {conf, observed{0o640, 0, pg}, accessFine, ""},
		"a password that others may read":   {conf, observed{0o644, 0, pg}, accessMend, "pgha rotate passwords"},
		"a password of another group":       {conf, observed{0o640, 0, 1000}, accessMend, "pgha rotate passwords"},
		"open to all":                       {open, observed{0o644, 0, 1000}, accessFine, ""},
		"open to all, writable":             {open, observed{0o666, 0, 0}, accessRefuse, "can be changed"},
		"a directory as wanted":             {dir, observed{fs.ModeDir | 0o711, 0, 1000}, accessFine, ""},
		"a directory that others may list":  {dir, observed{fs.ModeDir | 0o755, 0, 0}, accessMend, "had mode 0755"},
		"a directory of somebody else":      {dir, observed{fs.ModeDir | 0o711, 1000, 0}, accessMend, "belonged to 1000:0"},
		"a link to a directory":             {dir, observed{fs.ModeSymlink | 0o777, 0, 0}, accessRefuse, "symbolic link"},
	} {
		do, text := decideAccess(tc.want, tc.have)
		if do != tc.do || !strings.Contains(text, tc.says) || (do == accessFine) != (text == "") {
			t.Errorf("%s: %d %q, want %d %q", what, do, text, tc.do, tc.says)
		}
		if do != accessFine && !strings.Contains(text, tc.want.path) {
			t.Errorf("%s: %q does not name the path", what, text)
		}
	}
}

func TestDecideStep(t *testing.T) {
	for what, tc := range map[string]struct {
		have observed
		says string
	}{
		"root's":                      {observed{fs.ModeDir | 0o755, 0, 0}, ""},
		"root's link":                 {observed{fs.ModeSymlink | 0o777, 0, 1000}, ""},
		"writable by root's group":    {observed{fs.ModeDir | 0o775, 0, 0}, ""},
		"another group that may pass": {observed{fs.ModeDir | 0o750, 0, 105}, ""},
		"writable, but sticky":        {observed{fs.ModeDir | fs.ModeSticky | 0o777, 0, 0}, ""},
		"somebody else's":             {observed{fs.ModeDir | 0o755, 1000, 0}, "belongs to user 1000"},
		"somebody else's, and sticky": {observed{fs.ModeDir | fs.ModeSticky | 0o777, 1000, 0}, "belongs to user 1000"},
		"somebody else's link":        {observed{fs.ModeSymlink | 0o777, 1000, 0}, "chown -h root /s"},
		"writable":                    {observed{fs.ModeDir | 0o757, 0, 0}, "mode 0757"},
		"writable by another group":   {observed{fs.ModeDir | 0o775, 0, 105}, "chmod go-w /s"},
	} {
		if got := decideStep("/s", tc.have); (got == "") != (tc.says == "") || !strings.Contains(got, tc.says) {
			t.Errorf("%s: %q, want %q", what, got, tc.says)
		}
	}
}
