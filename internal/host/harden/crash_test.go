//go:build integration || full

package harden

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"
)

// powerCut is the panic value that aborts a run without cleanup.
type powerCut struct{ step string }

// runUntilPowerCut aborts run at step n, counted from 0. It returns the step's name and whether run reached it.
func runUntilPowerCut(h *Host, n int, run func(*Host)) (step string, cut bool) {
	restarted := *h // in-memory state is lost too
	restarted.sshd, restarted.container = nil, nil
	restarted.crashHook = func(step string) {
		if n == 0 {
			panic(powerCut{step})
		}
		n--
	}
	defer func() {
		switch p := recover().(type) {
		case nil:
		case powerCut:
			step, cut = p.step, true
		default:
			panic(p)
		}
	}()
	run(&restarted)
	return "", false
}

// TestRevertIsExact applies random batches of rules to a random tree, with random power cuts, and checks that Revert restores the tree.
func TestRevertIsExact(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		root, err := os.MkdirTemp("/dev/shm", "pgha-harden-")
		if err != nil {
			rt.Fatal(err)
		}
		defer func() { _ = os.RemoveAll(root) }()
		f := &fakeRunner{state: map[string]string{"s": "1"}}
		h := &Host{Root: root, Dir: DefaultDir, Run: f.run}
		randomTree(rt, h)
		rules := randomRules(rt)
		old := ruleGroups
		ruleGroups = []func() []Rule{func() []Rule { return rules }}
		defer func() { ruleGroups = old }()

		before, state := snapshot(t, h), f.state["s"]
		for range rapid.IntRange(1, 4).Draw(rt, "rounds") {
			ids := rapid.SliceOfNDistinct(rapid.IntRange(0, len(rules)-1), 1, len(rules), rapid.ID).Draw(rt, "rules")
			var o Options
			for _, i := range ids {
				o.IDs = append(o.IDs, rules[i].ID)
			}
			run := func(h *Host) { _, _ = Apply(t.Context(), h, o) }
			if rapid.Bool().Draw(rt, "revert") {
				run = func(h *Host) { _ = Revert(t.Context(), h, o) }
			}
			runUntilPowerCut(h, rapid.IntRange(0, 60).Draw(rt, "cut"), run)
		}
		if err := Revert(t.Context(), h, Options{}); err != nil && !errors.Is(err, ErrNoRecord) {
			rt.Fatalf("revert: %v", err)
		}
		assertEqual(rt, "tree", before, snapshot(t, h))
		assertEqual(rt, "state", state, f.state["s"])
	})
}

var randomPaths = []string{"/a", "/d/b", "/d/e/c", "/l"}

func randomTree(rt *rapid.T, h *Host) {
	must := func(err error) {
		if err != nil {
			rt.Fatal(err)
		}
	}
	for _, path := range randomPaths {
		full := h.Path(path)
		kind := rapid.SampledFrom([]string{typeAbsent, typeFile, typeFile, typeLink}).Draw(rt, path)
		if kind == typeAbsent {
			continue
		}
		must(os.MkdirAll(filepath.Dir(full), 0o755))
		uid, gid := rapid.IntRange(0, 3).Draw(rt, "uid"), rapid.IntRange(0, 3).Draw(rt, "gid")
		switch kind {
		case typeFile:
			content := rapid.SampledFrom([]string{"", "K=1\n", "K=2", "#K=3\nx\n", "x\nK = 1\nK=4\n", "\n\n", "\x00\xff"}).Draw(rt,
				"content")
			must(os.WriteFile(full, []byte(content), 0o600))
			must(os.Chown(full, uid, gid))
			must(os.Chmod(full, fileMode(uint32(rapid.IntRange(0, 0o7777).Draw(rt, "mode")))))
			if rapid.Bool().Draw(rt, "attribute") {
				must(unix.Setxattr(full, "user.note", []byte("theirs"), 0))
			}
		case typeLink:
			must(os.Symlink(rapid.SampledFrom([]string{"a", "/d/b", "nowhere", "d/e/c"}).Draw(rt, "target"), full))
			must(os.Lchown(full, uid, gid))
		}
	}
}

func randomRules(rt *rapid.T) []Rule {
	item := rapid.Custom(func(rt *rapid.T) Item {
		path := rapid.SampledFrom(randomPaths).Draw(rt, "path")
		value := rapid.SampledFrom([]string{"1", "2"}).Draw(rt, "value")
		switch rapid.IntRange(0, 6).Draw(rt, "kind") {
		case 0:
			return File{Path: path, Content: "pgha " + value + "\n", Mode: 0o640}
		case 1:
			return Absent{Path: path}
		case 2:
			return Mode{Path: path, Max: 0o604}
		case 3:
			return Block{Path: path, Lines: []string{"line " + value}, Top: value == "1"}
		case 4:
			return Command{Name: "s", Want: value, Get: []string{"get", "s"},
				Set: func(v string) [][]string { return [][]string{{"set", "s", v}} }}
		case 5:
			return File{Path: path + ".d/x/y", Content: value}
		default:
			return Setting{Path: path, Name: "K", Value: value, Sep: "="}
		}
	})
	var rules []Rule
	for i := range rapid.IntRange(1, 5).Draw(rt, "n") {
		rules = append(rules,
			Rule{ID: fmt.Sprintf("rule-%d", i), Profile: Server, Items: staticItems(rapid.SliceOfN(item, 1, 3).Draw(rt, "items")...)})
	}
	return rules
}
