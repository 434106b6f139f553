//go:build integration || full

package patroni

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/must"
)

//go:embed testdata/patch_order.py
var patchOrderScript string

// patchOrderDir has a list, VERSION.txt, for the Patroni of each supported system.
const patchOrderDir = "testdata/patch_order"

const patchOrderHeader = `# The attributes of Patroni %s that the launcher replaces, each with its patches in the order of their installation.
# A later patch wraps an earlier one, so a call reaches the last patch first.
# To update this file, run with that version installed, or with its source directory in PYTHONPATH:
#   ` + updatePatchOrderCommand + "\n"

const updatePatchOrderCommand = "go test -tags integration ./internal/pg/patroni -run TestPatchOrder -update"

// patchOrder maps an attribute of Patroni to the patches that replace it, in the order of their installation.
type patchOrder map[string][]string

// patchObservation is what testdata/patch_order.py sees during a start of the launcher.
type patchObservation struct {
	Version    string
	AllPatches []string // the launcher's PATCHES, including those that this version does not need
	Order      patchOrder
}

// Several patches may wrap one method of Patroni, and then their order decides what it does. The lists in patchOrderDir show these
// combinations, and this test fails if they change.
func TestPatchOrder(t *testing.T) {
	seen := observePatches(t)
	installed, err := ParseVersion(seen.Version)
	must.Succeed(t, err)
	if *update {
		writePatchOrder(t, installed, seen.Order)
	}
	lists := readPatchOrders(t)

	t.Run("installed version", func(t *testing.T) {
		if listed, ok := lists[installed]; ok {
			if diff := cmp.Diff(listed, seen.Order); diff != "" {
				t.Errorf("the patches to Patroni %s have changed (-listed +installed):\n%s", installed, diff)
			}
			return
		}
		// A new release of Patroni may need fewer patches, or have more modules. Only a new combination of patches is a failure.
		previous := previousVersion(lists, installed)
		t.Logf("Patroni %s has no list, so its combinations of patches are compared with those of %s", installed, previous)
		for attribute, patches := range seen.Order {
			if listed := lists[previous][attribute]; len(patches) > 1 && !isSubsequence(patches, listed) {
				t.Errorf("%s has the patches %v in Patroni %s, but %v in the list of %s", attribute, patches, installed, listed, previous)
			}
		}
	})

	// A machine has only one Patroni, but the order of PATCHES is the same for all versions.
	t.Run("all lists", func(t *testing.T) {
		for version, listed := range lists {
			for attribute, patches := range listed {
				if !isSubsequence(patches, seen.AllPatches) {
					t.Errorf("the list of %s has %v on %s, but PATCHES lacks one of them or has another order", version, patches, attribute)
				}
			}
		}
	})

	if t.Failed() {
		t.Logf("If the change is intended, run this for each version in %s, with its source directory in PYTHONPATH:\n%s",
			patchOrderDir, updatePatchOrderCommand)
	}
}

func observePatches(t *testing.T) (seen patchObservation) {
	t.Helper()
	dir := t.TempDir()
	// The daemon sets these variables, and some patches do nothing without them.
	t.Setenv("PGHA_LAUNCHER", "test")
	t.Setenv("PGHA_SOCKET", filepath.Join(dir, ".s.PGSQL.5432"))
	t.Setenv("PGHA_SESSION", "-c statement_timeout=0")
	path := filepath.Join(dir, "observation.json")
	runLauncherScript(t, patchOrderScript+fmt.Sprintf("write_observation(%q)", path))
	if skipped := SkippedPatches(dir); len(skipped) > 0 {
		t.Fatalf("the optional patches %v do not fit this Patroni, so its list would be incomplete", skipped)
	}
	data, err := os.ReadFile(path)
	must.Succeed(t, err)
	must.Succeed(t, json.Unmarshal(data, &seen))
	return seen
}

func writePatchOrder(t *testing.T, v Version, order patchOrder) {
	t.Helper()
	var several, single strings.Builder
	for _, attribute := range slices.Sorted(maps.Keys(order)) {
		section := &single
		if len(order[attribute]) > 1 {
			section = &several
		}
		fmt.Fprintf(section, "%s: %s\n", attribute, strings.Join(order[attribute], ", "))
	}
	text := fmt.Sprintf(patchOrderHeader+"\n# Several patches\n%s\n# One patch\n%s", v, &several, &single)
	must.Succeed(t, os.WriteFile(filepath.Join(patchOrderDir, v.String()+".txt"), []byte(text), 0o644))
}

func readPatchOrders(t *testing.T) map[Version]patchOrder {
	t.Helper()
	files, err := os.ReadDir(patchOrderDir)
	must.Succeed(t, err)
	lists := map[Version]patchOrder{}
	for _, file := range files {
		version, err := ParseVersion(file.Name())
		must.Succeed(t, err)
		text, err := os.ReadFile(filepath.Join(patchOrderDir, file.Name()))
		must.Succeed(t, err)
		lists[version] = patchOrder{}
		for line := range strings.Lines(string(text)) {
			if line = strings.TrimSpace(line); line == "" || strings.HasPrefix(line, "#") {
				continue
			}
			attribute, patches, _ := strings.Cut(line, ": ")
			lists[version][attribute] = strings.Split(patches, ", ")
		}
	}
	return lists
}

// previousVersion returns the newest listed version before v, or the zero Version.
func previousVersion(lists map[Version]patchOrder, v Version) (previous Version) {
	for listed := range lists {
		if listed.Compare(v) < 0 && listed.Compare(previous) > 0 {
			previous = listed
		}
	}
	return previous
}

// isSubsequence reports whether all has each element of some, in the same order.
func isSubsequence(some, all []string) bool {
	for _, name := range some {
		i := slices.Index(all, name)
		if i < 0 {
			return false
		}
		all = all[i+1:]
	}
	return true
}
