package netlab

import (
	"os"
	"path/filepath"
	"testing"

	"pgha/tests/kit/must"
)

func TestRegistry(t *testing.T) {
	root := t.TempDir()
	existing, missing := filepath.Join(root, "there"), filepath.Join(root, "missing")
	must.Succeed(t, os.Mkdir(existing, 0o755))
	reg := registry{dir: filepath.Join(root, "registry"), points: []string{existing, missing}}
	check := func(desc string, paths map[string]bool) {
		t.Helper()
		for path, want := range paths {
			if _, err := os.Stat(path); (err == nil) != want {
				t.Errorf("%s: %s: %v, want it there: %v", desc, path, err, want)
			}
		}
	}

	first, err := reg.claim()
	must.Succeed(t, err)
	second, err := reg.claim()
	must.Succeed(t, err)
	check("two labs", map[string]bool{existing: true, missing: true})
	must.Succeed(t, first.release())
	check("one lab", map[string]bool{existing: true, missing: true})
	must.Succeed(t, second.release())
	check("no lab", map[string]bool{existing: true, missing: false, reg.dir: false})

	// Simulate a dead owner, which only releases its lock.
	dead, err := reg.claim()
	must.Succeed(t, err)
	must.Succeed(t, dead.file.Close())
	check("dead lab", map[string]bool{missing: true})
	third, err := reg.claim()
	must.Succeed(t, err)
	check("after a dead lab", map[string]bool{dead.file.Name(): false, missing: true})
	must.Succeed(t, os.WriteFile(filepath.Join(missing, "installed"), nil, 0o600))
	must.Succeed(t, third.release())
	check("not empty", map[string]bool{missing: true, reg.dir: false})
}
