package fsx

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestUpdateJSON(t *testing.T) {
	path := filepath.Join(t.TempDir(), "marks.json")
	type file struct {
		Beat int
		Rest string
		Last int
	}
	inode := func() uint64 {
		t.Helper()
		var st syscall.Stat_t
		if err := syscall.Stat(path, &st); err != nil {
			t.Fatal(err)
		}
		return st.Ino
	}
	long := strings.Repeat("x", sectorSize)
	var previous uint64
	for _, c := range []struct {
		name    string
		v       file
		inPlace bool
	}{
		{"there is none", file{Beat: 10}, false},
		{"digits change", file{Beat: 11}, true},
		{"nothing changes, but the last write may have failed", file{Beat: 11}, false},
		{"it becomes longer", file{Beat: 100}, false},
		{"much longer", file{Beat: 100, Rest: long, Last: 1}, false},
		{"one digit, in the second sector", file{Beat: 100, Rest: long, Last: 2}, true},
		{"digits in two sectors", file{Beat: 101, Rest: long, Last: 3}, false},
	} {
		if err := UpdateJSON(path, c.v, 0o600); err != nil {
			t.Fatal(err)
		}
		var got file
		if err := ReadJSON(path, &got); err != nil || got != c.v {
			t.Errorf("%s: it has %+v, %v", c.name, got, err)
		}
		current := inode()
		if (current == previous) != c.inPlace {
			t.Errorf("%s: overwritten in its place: %t", c.name, current == previous)
		}
		previous = current
	}
	if err := os.WriteFile(path, bytes.Repeat([]byte{'{'}, 40), 0o600); err != nil { // damaged
		t.Fatal(err)
	}
	if err := UpdateJSON(path, file{Beat: 7}, 0o600); err != nil {
		t.Fatal(err)
	}
	var got file
	if err := ReadJSON(path, &got); err != nil || got.Beat != 7 {
		t.Errorf("after damage it has %+v, %v", got, err)
	}
}
