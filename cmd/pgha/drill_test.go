package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/api"
)

func TestDrillPage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "drill.html")
	if err := writeDrillPage(path, api.DrillReport{Actor: "<script>"}); err != nil {
		t.Fatal(err)
	}
	if err := writeDrillPage(path, api.DrillReport{Passed: true}); !errors.Is(err, os.ErrExist) {
		t.Errorf("replacing a report: %v", err)
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{">FAILED<": true, "&lt;script&gt;": true, "not measured": true, "<script": false, "//": false} {
		if strings.Contains(string(page), text) != want {
			t.Errorf("the page contains %q: %t", text, !want)
		}
	}
}
