package main

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/host/harden"
	"pgha/systemd"
)

// Both init and harden write needrestart's configuration file. With different contents, they would overwrite each other.
func TestHardenNeedrestart(t *testing.T) {
	rule, err := harden.Find("updates-no-restart")
	if err != nil {
		t.Fatal(err)
	}
	items, err := rule.Items(t.Context(), harden.Local())
	if err != nil {
		t.Fatal(err)
	}
	want := []harden.Item{harden.File{Path: systemd.NeedrestartPath, Content: systemd.NeedrestartText}}
	if diff := cmp.Diff(want, items); diff != "" {
		t.Errorf("harden writes another file than init (-init +harden):\n%s", diff)
	}
}
