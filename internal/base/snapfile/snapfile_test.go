package snapfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

type testMeta struct {
	Name string `json:"name"`
}

func TestCorruptFileIsRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "one.snap")
	text := ""
	for i := range 1000 {
		text += strconv.Itoa(i * i)
	}
	err := Write(file, testMeta{"one"}, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	copied := filepath.Join(t.TempDir(), "db")
	var meta testMeta
	if err := Unpack(file, copied, &meta); err != nil || meta.Name != "one" {
		t.Fatalf("the sound one is described as %+v: %v", meta, err)
	}
	if got, err := os.ReadFile(copied); err != nil || string(got) != text {
		t.Fatalf("the sound one holds %q: %v", got, err)
	}
	intact, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	flipped := func(at int) []byte {
		b := append([]byte(nil), intact...)
		b[at] ^= 1
		return b
	}
	for name, content := range map[string][]byte{
		"empty":       {},
		"other file":  []byte("hello"),
		"magic":       flipped(2),
		"hash":        flipped(hashOffset + 3),
		"description": flipped(bodyOffset + 3),
		"content":     flipped(len(intact) / 2),
		"last byte":   flipped(len(intact) - 1),
		"cut off":     intact[:len(intact)-10],
		"no content":  intact[:bodyOffset+5],
		"appended":    append(append([]byte(nil), intact...), 'x'),
	} {
		t.Run(name, func(t *testing.T) {
			bad, db := filepath.Join(t.TempDir(), "bad.snap"), filepath.Join(t.TempDir(), "db")
			if err := os.WriteFile(bad, content, 0o600); err != nil {
				t.Fatal(err)
			}
			var meta testMeta
			if err := Read(bad, &meta); !errors.Is(err, ErrCorrupt) {
				t.Errorf("read: %v", err)
			}
			if err := Unpack(bad, db, &meta); !errors.Is(err, ErrCorrupt) {
				t.Errorf("unpack: %v", err)
			}
			if _, err := os.Stat(db); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("what a damaged one holds was left: %v", err)
			}
		})
	}
}
