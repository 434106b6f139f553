package install

import (
	"io/fs"
	"strings"
	"testing"
)

func TestDecideAccess(t *testing.T) {
	const pg = 105
	file := accessRule{path: "/f", mode: 0o600}
	secret := accessRule{path: "/k", mode: 0o600, uid: pg, gid: pg, sensitivity: holdsKey, needs: 0o400}
	conf := accessRule{path: "/c", mode: 0o640, gid: pg, needs: 0o040, sensitivity: holdsPassword}
	open := accessRule{path: "/o", mode: 0o644}
	script := accessRule{mode: 0o644, alwaysRepair: true}
	dir := accessRule{path: "/d", dir: true, mode: 0o711}
	for name, tc := range map[string]struct {
		want     accessRule
		have     fileAttrs
		action   accessAction
		wantText string
	}{
		"as wanted":                         {file, fileAttrs{0o600, 0, 0}, accessOK, ""},
		"less than wanted":                  {file, fileAttrs{0o400, 0, 0}, accessOK, ""},
		"open to root's group":              {file, fileAttrs{0o660, 0, 0}, accessOK, ""},
		"readable, worth nothing":           {file, fileAttrs{0o644, 0, 0}, accessRepair, "could be read by others (mode 0644"},
		"another group":                     {file, fileAttrs{0o640, 0, pg}, accessRepair, "group 105"},
		"another group that may do nothing": {file, fileAttrs{0o600, 0, pg}, accessOK, ""},
		"writable":                          {file, fileAttrs{0o602, 0, 0}, accessRefuse, "can be changed by others"},
		"writable by another group":         {file, fileAttrs{0o620, 0, pg}, accessRefuse, "can be changed by others"},
		"somebody else's":                   {file, fileAttrs{0o600, 1000, 0}, accessRefuse, "the owner, user 1000"},
		"a link":                            {file, fileAttrs{fs.ModeSymlink | 0o777, 0, 0}, accessReplace, "symbolic link"},
		"a directory":                       {file, fileAttrs{fs.ModeDir | 0o700, 0, 0}, accessReplace, "is a directory"},
		"a socket":                          {file, fileAttrs{fs.ModeSocket | 0o600, 0, 0}, accessReplace, "special file"},
		"a key":                             {secret, fileAttrs{0o600, pg, pg}, accessOK, ""},
		"a key that others may read":        {secret, fileAttrs{0o644, pg, pg}, accessRefuse, "can be read"},
		"a key that its group may read":     {secret, fileAttrs{0o640, pg, pg}, accessRefuse, "can be read"},
		"a key that others may write":       {secret, fileAttrs{0o602, pg, pg}, accessRefuse, "can be changed"},
		"a key of root":                     {secret, fileAttrs{0o600, 0, 0}, accessRefuse, "the owner, user 0"},
		"a key open to root's group":        {secret, fileAttrs{0o770, pg, 0}, accessRepair, "had mode 0770"},
		"a key of another group":            {secret, fileAttrs{0o600, pg, 0}, accessRepair, "belonged to 105:0"},
		"a key that no user may read":       {secret, fileAttrs{0, pg, pg}, accessRepair, "had mode 0000"},
		"closed to its reader":              {conf, fileAttrs{0o600, 0, pg}, accessRepair, "had mode 0600"},
		"not of its reader's group":         {conf, fileAttrs{0o640, 0, 0}, accessRepair, "belonged to 0:0"},
		"written again, and writable":       {script, fileAttrs{0o777, pg, 0}, accessRepair, "had mode 0777"},
		"a password":                        {conf, fileAttrs{0o640, 0, pg}, accessOK, ""},
		"a password that others may read":   {conf, fileAttrs{0o644, 0, pg}, accessRepair, "pgha rotate passwords"},
		"a password of another group":       {conf, fileAttrs{0o640, 0, 1000}, accessRepair, "pgha rotate passwords"},
		"open to all":                       {open, fileAttrs{0o644, 0, 1000}, accessOK, ""},
		"open to all, writable":             {open, fileAttrs{0o666, 0, 0}, accessRefuse, "can be changed"},
		"a directory as wanted":             {dir, fileAttrs{fs.ModeDir | 0o711, 0, 1000}, accessOK, ""},
		"a directory that others may list":  {dir, fileAttrs{fs.ModeDir | 0o755, 0, 0}, accessRepair, "had mode 0755"},
		"a directory of somebody else":      {dir, fileAttrs{fs.ModeDir | 0o711, 1000, 0}, accessRepair, "belonged to 1000:0"},
		"a link to a directory":             {dir, fileAttrs{fs.ModeSymlink | 0o777, 0, 0}, accessReplace, "symbolic link"},
	} {
		action, text := decideAccess(tc.want, tc.have)
		if action != tc.action || !strings.Contains(text, tc.wantText) || (action == accessOK) != (text == "") {
			t.Errorf("%s: %d %q, want %d %q", name, action, text, tc.action, tc.wantText)
		}
	}
}

func TestDecidePathElement(t *testing.T) {
	for name, tc := range map[string]struct {
		have     fileAttrs
		wantText string
	}{
		"root's":                      {fileAttrs{fs.ModeDir | 0o755, 0, 0}, ""},
		"root's link":                 {fileAttrs{fs.ModeSymlink | 0o777, 0, 1000}, ""},
		"writable by root's group":    {fileAttrs{fs.ModeDir | 0o775, 0, 0}, ""},
		"another group that may pass": {fileAttrs{fs.ModeDir | 0o750, 0, 105}, ""},
		"writable, but sticky":        {fileAttrs{fs.ModeDir | fs.ModeSticky | 0o777, 0, 0}, ""},
		"somebody else's":             {fileAttrs{fs.ModeDir | 0o755, 1000, 0}, "belongs to user 1000"},
		"somebody else's, and sticky": {fileAttrs{fs.ModeDir | fs.ModeSticky | 0o777, 1000, 0}, "belongs to user 1000"},
		"somebody else's link":        {fileAttrs{fs.ModeSymlink | 0o777, 1000, 0}, "chown -h root /s"},
		"writable":                    {fileAttrs{fs.ModeDir | 0o757, 0, 0}, "mode 0757"},
		"writable by another group":   {fileAttrs{fs.ModeDir | 0o775, 0, 105}, "chmod go-w /s"},
	} {
		if got := decidePathElement("/s", tc.have); (got == "") != (tc.wantText == "") || !strings.Contains(got, tc.wantText) {
			t.Errorf("%s: %q, want %q", name, got, tc.wantText)
		}
	}
}
