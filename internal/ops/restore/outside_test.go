package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDecideRooms(t *testing.T) {
	for _, tc := range []struct {
		name  string
		rooms map[string]*room
		want  string // of the refusal
	}{
		{"there is room", map[string]*room{"/data": {need: 100, free: 115}, "/fast": {need: 50, free: 60}}, ""},
		{"not for a table space", map[string]*room{"/data": {need: 100, free: 115}, "/fast": {need: 100, free: 114}}, "(/fast); or repeat with --discard"},
		{"all is in table spaces", map[string]*room{"/data": {need: -5}}, ""},
	} {
		if err := decideRooms(tc.rooms); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}

func TestDecideOverwrite(t *testing.T) {
	wal, fast, slow := part{walDir, "/wal"}, part{spacesDir + "/1", "/fast"}, part{spacesDir + "/2", "/slow"}
	for _, tc := range []struct {
		name      string
		now, then []part
		want      string // of the refusal
	}{
		{"the same", []part{fast, wal}, []part{wal, fast}, ""},
		{"one was dropped", []part{wal}, []part{wal, fast}, ""},
		{"one is new", []part{wal, fast, slow}, []part{wal, fast}, "the table space in /slow was created after the backup"},
	} {
		if err := decideOverwrite(tc.now, tc.then); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}

func TestDecideApart(t *testing.T) {
	long := part{spacesDir + "/16384", "/" + strings.Repeat("x", 80)}
	if err := decideApart([]part{{walDir, long.place}, {spacesDir + "/1", "/fast"}}); err != nil {
		t.Error(err)
	}
	if err := decideApart([]part{long}); err == nil || !strings.Contains(err.Error(), "too long") {
		t.Errorf("a table space that no replica could copy: %v", err)
	}
}

// TestKeepParts goes on wherever it was cut off.
func TestKeepParts(t *testing.T) {
	const id = "20261221T140259.000"
	dir := t.TempDir()
	data, space := filepath.Join(dir, "data"), filepath.Join(dir, "space")
	p := part{spacesDir + "/1", filepath.Join(space, "pgha.making-1")}
	for _, d := range []string{filepath.Join(data, spacesDir), p.place} {
		must(t, os.MkdirAll(d, 0o700))
	}
	must(t, os.Symlink(p.place, filepath.Join(data, p.link)))
	must(t, os.Rename(p.place, p.kept(id))) // and then the power was gone
	must(t, keepParts(data, id))
	parts, err := partsOf(data)
	must(t, err)
	if len(parts) != 1 || parts[0].place != p.kept(id) || parts[0].home() != space {
		t.Errorf("its parts are %v", parts)
	}
	// A directory that is in the way is nobody's to take.
	must(t, os.Mkdir(p.place, 0o700))
	must(t, os.Remove(filepath.Join(data, p.link)))
	must(t, os.Symlink(p.place, filepath.Join(data, p.link)))
	if err := keepParts(data, id); err == nil || !strings.Contains(err.Error(), "is in the way") {
		t.Errorf("a table space has taken the place of another: %v", err)
	}
}
