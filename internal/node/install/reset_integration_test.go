//go:build integration || full

package install

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/internal/model/config"
)

func TestMoveAside(t *testing.T) {
	p, s := initTestNode(t)
	writeFile(t, p.Lib+"/reset-20200101T000000/old", "x")
	writeFile(t, p.Lib+"/harden/record.json", "x") // belongs to the host and must survive
	aside := p.Aside(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))
	if aside != p.Lib+"/reset-20260102T030405" {
		t.Errorf("aside is %s", aside)
	}
	if err := moveAside(p, aside); err != nil {
		t.Fatal(err)
	}
	if _, err := config.LoadState(p); !errors.Is(err, config.ErrNoNode) {
		t.Errorf("the state is still there: %v", err)
	}
	if _, err := CheckFresh(p, false); err != nil {
		t.Errorf("the host is not fresh: %v", err)
	}
	for _, name := range []string{"state.json", "pgha.yml", "pki/ca.crt", "secrets.sealed"} {
		if _, err := os.Stat(filepath.Join(aside, name)); err != nil {
			t.Error(err)
		}
	}
	for _, name := range []string{"/reset-20200101T000000/old", "/harden/record.json"} {
		if _, err := os.Stat(p.Lib + name); err != nil {
			t.Errorf("it was moved: %v", err)
		}
	}
	if _, err := os.Stat(p.Run); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the run directory is left: %v", err)
	}
	// A retry after a partial reset moves the remaining files.
	if err := os.MkdirAll(p.Lib, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := s.Save(p); err != nil {
		t.Fatal(err)
	}
	if err := moveAside(p, aside); err != nil {
		t.Errorf("again: %v", err)
	}
}
