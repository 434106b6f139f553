package restore

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

func TestDecideFormer(t *testing.T) {
	const gb = 1 << 30
	now := time.Now()
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	first := turn{At: ago(6 * 24 * time.Hour), Node: "n1", Aside: "a"}
	second := turn{At: ago(time.Hour), Node: "n1", Aside: "b"}
	old := turn{At: ago(8 * 24 * time.Hour), Node: "n1", Aside: "a"}
	gone := old
	gone.Gone = true
	for _, tc := range []struct {
		name        string
		turns       []turn
		now         *journey
		free, total uint64
		want        string
	}{
		{"nothing was moved aside", nil, nil, 0, 100 * gb, ""},
		{"there is time and room", []turn{first, second}, nil, 50 * gb, 100 * gb, ""},
		{"its time is over", []turn{old, second}, nil, 50 * gb, 100 * gb, "a"},
		{"a restore is under way, and may need it", []turn{old}, &journey{}, 0, 100 * gb, ""},
		{"it was removed", []turn{gone}, nil, 0, 100 * gb, ""},
		{"the disk fills: the oldest goes first", []turn{first, second}, nil, 9 * gb, 100 * gb, "a"},
		{"the disk is small, and half empty", []turn{first}, nil, 5 * gb, 10 * gb, ""},
		{"the disk is large, and 5 % are much", []turn{first}, nil, 50 * gb, 1000 * gb, ""},
		{"nobody knows how large the disk is", []turn{first}, nil, 0, 0, ""},
		{"a way back has left newer data there", []turn{old, {At: ago(time.Hour), Node: "n1", Aside: "a"}}, nil, 50 * gb, 100 * gb, ""},
		{"it is on another node", []turn{{At: old.At, Node: "n2", Aside: "a"}}, nil, 0, 100 * gb, ""},
		{"an earlier version has not said where it is", []turn{{At: old.At}}, nil, 0, 100 * gb, ""},
	} {
		if got, why := decideFormer(tc.now, course{Turns: tc.turns}.formerOn("n1"), true, tc.free, tc.total, now); got != tc.want || (got == "") != (why == "") {
			t.Errorf("%s: %q goes (%s), want %q", tc.name, got, why, tc.want)
		}
	}
	if got, _ := decideFormer(nil, course{Turns: []turn{old}}.formerOn("n1"), false, 0, 100*gb, now); got != "" {
		t.Errorf("%q goes while there is no other data", got)
	}

	last := &journey{Node: "n1", Aside: "b", To: "latest"}
	if u := (course{Last: last, Turns: []turn{first, second}}).undo(); u == nil || !u.Until.Equal(second.At.Add(keepFormer)) {
		t.Errorf("the way back is shown as %+v", u)
	}
	second.Gone = true
	back := *last
	back.Undo = true
	for name, c := range map[string]course{"it was removed": {Last: last, Turns: []turn{first, second}}, "it was gone": {Last: &back, Turns: []turn{first}}, "there was no restore": {}} {
		if u := c.undo(); u != nil {
			t.Errorf("%s: the way back is shown as %+v", name, u)
		}
	}
}

func TestDiscard(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data.aside-1")
	outside := filepath.Join(t.TempDir(), "kept")
	for _, d := range []string{dir + "/base", outside, dir + formerGone + "/half"} { // an earlier attempt was cut off
		if err := os.MkdirAll(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(outside, dir+"/link"); err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{true, true, false} {
		if there, err := discard(dir, dir+"/none"); err != nil || there != want {
			t.Errorf("attempt %d: %v, %v", i, there, err)
		}
	}
	if _, err := os.Stat(outside); err != nil {
		t.Errorf("what a link leads to: %v", err)
	}
}

// TestDiscardParts removes the table spaces and the WAL of what goes, and nothing else there.
func TestDiscardParts(t *testing.T) {
	root := t.TempDir()
	place := func(name string) string { return filepath.Join(root, name) }
	link := func(data, name, to string) {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(place(data), name)), 0o700))
		must(t, os.Symlink(place(to), filepath.Join(place(data), name)))
	}
	gone := []string{"fast/PG_15_202209061", "own/pgha.20261220T100000-2", "wal/000000010000000000000001", "wal/archive_status"}
	stays := []string{"fast/notes", "fast/pgha.20261221T100000-1/PG_15_202209061", "shared/PG_15_202209061", "wal/pgha.20261221T100000-pg_wal"}
	for _, d := range append(gone, stays...) {
		must(t, os.MkdirAll(place(d), 0o700))
	}
	link("former", "pg_tblspc/1", "fast")
	link("former", "pg_tblspc/2", "own/pgha.20261220T100000-2")
	link("former", "pg_tblspc/3", "shared")
	link("former", "pg_wal", "wal")
	link("living", "pg_tblspc/1", "fast/pgha.20261221T100000-1")
	link("living", "pg_tblspc/3", "shared")

	for range 2 {
		must(t, discardParts(place("former"), place("living")))
	}
	for _, d := range gone {
		if _, err := os.Stat(place(d)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s was not removed: %v", d, err)
		}
	}
	for _, d := range stays {
		if _, err := os.Stat(place(d)); err != nil {
			t.Errorf("%s: %v", d, err)
		}
	}
}

// What could not be removed is no problem any more once it is gone.
func TestFormerGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Host{})
		n.Problem(api.CodeFormerData, errors.New("busy"))
		ctx, cancel := context.WithTimeout(t.Context(), 2*dueEvery)
		defer cancel()
		if err := New(n, Host{}).KeepFormer(ctx); err != nil || len(n.Problems()) > 0 {
			t.Errorf("%v, %v", err, n.Problems())
		}
	})
}
