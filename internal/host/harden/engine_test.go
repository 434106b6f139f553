//go:build integration || full

package harden

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
)

func staticItems(items ...Item) func(context.Context, *Host) ([]Item, error) {
	return func(context.Context, *Host) ([]Item, error) { return items, nil }
}

func statuses(r Report) map[string]Status {
	all := map[string]Status{}
	for _, result := range r.Results {
		all[result.ID] = result.Status
	}
	return all
}

func assertNoRecord(t testing.TB, h *Host) {
	t.Helper()
	if _, err := os.Lstat(h.Path(h.Dir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the record's directory is still there (%v)", err)
	}
}

// sampleRules covers each item kind that works in a test tree.
func sampleRules() []Rule {
	return []Rule{
		{ID: "file", Profile: Server, Items: staticItems(File{Path: "/etc/new/deep/file", Content: "ours\n", Mode: 0o640})},
		{ID: "over-link", Profile: Server, Items: staticItems(File{Path: "/etc/link", Content: "no link\n"})},
		{ID: "absent", Profile: Server, Items: staticItems(Absent{Path: "/etc/unwanted"})},
		{ID: "mode", Profile: Server, Items: staticItems(Mode{Path: "/etc/open", Max: 0o640}, Mode{Path: "/etc/none", Max: 0o600})},
		{ID: "block-a", Profile: Server,
			Items: staticItems(Block{Path: "/etc/main", Lines: []string{"a 1"}, Top: true, Replaces: regexp.MustCompile(`^a `)},
				Block{Path: "/etc/drop.d/in", Lines: []string{"a 1"}})},
		{ID: "block-b", Profile: Server, Items: staticItems(Block{Path: "/etc/main", Lines: []string{"b 2"}, Top: true},
			Block{Path: "/etc/drop.d/in", Lines: []string{"b 2"}})},
		{ID: "setting", Profile: Server, Items: staticItems(Setting{Path: "/etc/keys", Name: "KEY", Value: "7", Sep: "\t"})},
		{ID: "command", Profile: Server,
			Items: staticItems(Command{Name: "age", Want: "365", Get: []string{"get", "age"},
				Set: func(v string) [][]string { return [][]string{{"set", "age", v}} }})},
		{ID: "sysctl", Profile: Server, Items: staticItems(Sysctl{Name: "net.x", Value: "1"})},
		{ID: "strict", Profile: Strict, Items: staticItems(Setting{Path: "/etc/keys", Name: "OTHER", Value: "yes", Sep: " "})},
	}
}

func sampleHost(t testing.TB) (*Host, *fakeRunner) {
	t.Helper()
	h, f := newTestHost(t)
	withRules(t, sampleRules()...)
	f.state["age"] = "99999"
	writeFile(t, h, "/etc/target", "behind the link\n", 0o604)
	if err := os.Symlink("target", h.Path("/etc/link")); err != nil {
		t.Fatal(err)
	}
	writeFile(t, h, "/etc/unwanted", "x", 0o4711)
	writeFile(t, h, "/etc/open", "log\n", 0o666)
	writeFile(t, h, "/etc/main", "x 1\na 0\na 3\nno newline at the end", 0o644)
	writeFile(t, h, "/etc/keys", "# KEY 5\nKEY\t99\nEND\n", 0o644)
	writeFile(t, h, "/proc/sys/net/x", "0\n", 0o644)
	if err := os.Chown(h.Path("/etc/open"), 12, 34); err != nil {
		t.Fatal(err)
	}
	return h, f
}

func TestApplyTwiceThenRevert(t *testing.T) {
	h, f := sampleHost(t)
	before, state := snapshot(t, h), f.state["age"]
	for id, status := range statuses(mustApply(t, h, Options{})) {
		if status != Applied {
			t.Errorf("%s is %s after apply", id, status)
		}
	}
	for path, content := range map[string]string{
		"/etc/main": "# BEGIN pgha\n" + blockNote +
			"\na 1\nb 2\n# END pgha\nx 1\n# pgha harden: a 0\n# pgha harden: a 3\nno newline at the end\n",
		"/etc/keys":          "# KEY 5\nKEY\t7\nEND\nOTHER yes\n",
		"/etc/drop.d/in":     "# BEGIN pgha\n" + blockNote + "\na 1\nb 2\n# END pgha\n",
		"/etc/link":          "no link\n",
		"/etc/target":        "behind the link\n",
		"/etc/new/deep/file": "ours\n",
		"/proc/sys/net/x":    "1\n",
	} {
		data, err := os.ReadFile(h.Path(path))
		if err != nil {
			t.Fatal(err)
		}
		assertEqual(t, path, content, string(data))
	}
	applied := snapshot(t, h)
	record, err := os.ReadFile(h.recordPath())
	if err != nil {
		t.Fatal(err)
	}
	for id, status := range statuses(mustApply(t, h, Options{})) {
		if status != OK {
			t.Errorf("%s is %s after a second apply", id, status)
		}
	}
	assertEqual(t, "tree after a second apply", applied, snapshot(t, h))
	again, err := os.ReadFile(h.recordPath())
	if err != nil || string(again) != string(record) {
		t.Errorf("the second apply wrote another record (%v)", err)
	}
	report, err := Check(t.Context(), h, Options{Profile: Strict})
	if err != nil || !report.IsCompliant() {
		t.Errorf("check after apply: %v, %v", statuses(report), err)
	}
	if drift, err := Drift(t.Context(), h); err != nil || len(drift) > 0 {
		t.Errorf("drift after apply: %v, %v", drift, err)
	}
	if err := Revert(t.Context(), h, Options{}); err != nil {
		t.Fatal(err)
	}
	assertEqual(t, "tree after revert", before, snapshot(t, h))
	assertEqual(t, "state after revert", state, f.state["age"])
	assertNoRecord(t, h)
	if err := Revert(t.Context(), h, Options{}); !errors.Is(err, ErrNoRecord) {
		t.Errorf("a second revert says %v", err)
	}
}

func TestPlanMatchesApply(t *testing.T) {
	h, _ := sampleHost(t)
	before := snapshot(t, h)
	changes, _, err := Plan(t.Context(), h, Options{Profile: Server})
	if err != nil {
		t.Fatal(err)
	}
	assertEqual(t, "tree after plan", before, snapshot(t, h))
	assertNoRecord(t, h)
	diffs := map[string]Change{}
	for _, c := range changes {
		diffs[c.Key] = c
	}
	main := diffs["path /etc/main"]
	assertEqual(t, "rules of the shared file", []string{"block-a", "block-b"}, main.Rules)
	assertEqual(t, "diff", `--- /etc/main
+++ /etc/main
@@ -1,4 +1,9 @@
+# BEGIN pgha
+`+blockNote+`
+a 1
+b 2
+# END pgha
 x 1
-a 0
-a 3
-no newline at the end
\ No newline at end of file
+# pgha harden: a 0
+# pgha harden: a 3
+no newline at the end
`, main.Diff)
	assertEqual(t, "mode", "/etc/open: file, mode 0666, owner 12:34 -> file, mode 0640, owner 12:34\n", diffs["path /etc/open"].Diff)
	assertEqual(t, "command", "age: 99999 -> age: 365", diffs["command age"].Text)
	mustApply(t, h, Options{Profile: Server})
	changes, _, err = Plan(t.Context(), h, Options{Profile: Server})
	if err != nil || len(changes) > 0 {
		t.Errorf("plan after apply: %v, %v", changes, err)
	}
}

func TestSharedFileRevertsPerRule(t *testing.T) {
	h, _ := sampleHost(t)
	before := snapshot(t, h)
	mustApply(t, h, Options{IDs: []string{"block-b"}})
	mustApply(t, h, Options{IDs: []string{"block-a", "setting"}})
	both := snapshot(t, h)
	mustApply(t, h, Options{IDs: []string{"strict"}})
	if err := Revert(t.Context(), h, Options{IDs: []string{"strict"}}); err != nil {
		t.Fatal(err)
	}
	assertEqual(t, "one rule of the file reverted", both, snapshot(t, h))
	if err := Revert(t.Context(), h, Options{IDs: []string{"block-a"}}); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(h.Path("/etc/main"))
	if err != nil {
		t.Fatal(err)
	}
	assertEqual(t, "the other rule's file",
		"# BEGIN pgha\n"+blockNote+"\nb 2\n# END pgha\nx 1\na 0\na 3\nno newline at the end\n", string(data))
	if appliedIDs, err := AppliedRules(h); err != nil || len(appliedIDs) != 2 {
		t.Errorf("rules that hold something: %v, %v", appliedIDs, err)
	}
	if err := Revert(t.Context(), h, Options{IDs: []string{"block-b"}}); err != nil {
		t.Fatal(err)
	}
	if err := Revert(t.Context(), h, Options{IDs: []string{"setting"}}); err != nil {
		t.Fatal(err)
	}
	assertEqual(t, "tree after revert one by one", before, snapshot(t, h))
	assertNoRecord(t, h)
}

func TestRevertRejectsUnappliedRules(t *testing.T) {
	h, _ := sampleHost(t)
	for _, c := range []struct {
		name string
		ids  []string
		want string
	}{
		{"without a record", nil, "nothing to revert"},
		{"a rule that is not applied", []string{"mode"}, "rule mode has changed nothing"},
		{"no rule", []string{"nonsense"}, `no rule "nonsense"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.ids != nil {
				mustApply(t, h, Options{IDs: []string{"file"}})
			}
			before := snapshot(t, h)
			err := Revert(t.Context(), h, Options{IDs: c.ids})
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("error is %v", err)
			}
			assertEqual(t, "tree", before, snapshot(t, h))
		})
	}
}

func TestExternalChangesRequireForce(t *testing.T) {
	const edited = "KEY\t3\nmine\n"
	for _, c := range []struct {
		name  string
		do    func(t *testing.T, h *Host)
		after func(t *testing.T, h *Host, before map[string]string)
	}{
		{"apply leaves it alone", func(t *testing.T, h *Host) {
			assertEqual(t, "status", map[string]Status{"setting": Conflict, "strict": Conflict},
				statuses(mustApply(t, h, Options{IDs: []string{"setting", "strict"}})))
		}, nil},
		{"plan shows it", func(t *testing.T, h *Host) {
			changes, _, err := Plan(t.Context(), h, Options{IDs: []string{"setting"}})
			if err != nil || len(changes) != 1 || !changes[0].Conflict || !strings.Contains(changes[0].Diff, "+mine\n") {
				t.Errorf("plan: %+v, %v", changes, err)
			}
		}, nil},
		{"drift shows it", func(t *testing.T, h *Host) {
			drift, err := Drift(t.Context(), h)
			if err != nil || len(drift) != 1 || !strings.Contains(drift[0].Diff, "+mine\n") || strings.Contains(drift[0].Diff, "99") {
				t.Errorf("drift: %+v, %v", drift, err)
			}
		}, nil},
		{"revert changes nothing", func(t *testing.T, h *Host) {
			err := Revert(t.Context(), h, Options{})
			if changed := (*ChangedError)(nil); !errors.As(err, &changed) ||
				len(changed.Findings) != 1 || !strings.Contains(err.Error(), "+mine\n") {
				t.Errorf("revert says %v", err)
			}
		}, nil},
		{"forced apply keeps what they added", func(t *testing.T, h *Host) {
			mustApply(t, h, Options{IDs: []string{"setting", "strict"}, Force: true})
			assertKeptUntilForced(t, h)
		}, func(t *testing.T, h *Host, before map[string]string) { assertEqual(t, "tree", before, snapshot(t, h)) }},
		{"apply after a forced one keeps it too", func(t *testing.T, h *Host) {
			mustApply(t, h, Options{IDs: []string{"setting"}, Force: true})
			mustApply(t, h, Options{IDs: []string{"strict"}})
			assertKeptUntilForced(t, h)
		}, func(t *testing.T, h *Host, before map[string]string) { assertEqual(t, "tree", before, snapshot(t, h)) }},
		{"forced apply of a mode leaves the content", func(t *testing.T, h *Host) {
			writeFile(t, h, "/etc/open", "no newline", 0o666)
			mustApply(t, h, Options{IDs: []string{"mode"}, Force: true})
			s, err := h.readState("/etc/open")
			if err != nil || string(s.data) != "no newline" || s.Mode != 0o640 {
				t.Errorf("%v %q, %v", s, s.data, err)
			}
		}, nil},
		{"what a forced apply overwrites is not asked for", func(t *testing.T, h *Host) {
			mustApply(t, h, Options{IDs: []string{"file"}})
			writeFile(t, h, "/etc/new/deep/file", "mine\n", 0o640)
			mustApply(t, h, Options{IDs: []string{"file"}, Force: true})
			if err := Revert(t.Context(), h, Options{IDs: []string{"file"}}); err != nil {
				t.Fatal(err)
			}
		}, nil},
		{"forced revert overwrites it", func(t *testing.T, h *Host) {
			if err := Revert(t.Context(), h, Options{Force: true}); err != nil {
				t.Fatal(err)
			}
		}, func(t *testing.T, h *Host, before map[string]string) { assertEqual(t, "tree", before, snapshot(t, h)) }},
		{"another rule is reverted all the same", func(t *testing.T, h *Host) {
			if err := Revert(t.Context(), h, Options{IDs: []string{"mode"}}); err != nil {
				t.Fatal(err)
			}
			if s, err := h.readState("/etc/open"); err != nil || s.Mode != 0o666 {
				t.Errorf("%v, %v", s, err)
			}
		}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, _ := sampleHost(t)
			before := snapshot(t, h)
			mustApply(t, h, Options{IDs: []string{"setting", "mode"}})
			writeFile(t, h, "/etc/keys", edited, 0o644)
			c.do(t, h)
			if c.after != nil {
				c.after(t, h, before)
				return
			}
			data, err := os.ReadFile(h.Path("/etc/keys"))
			if err != nil || string(data) != edited {
				t.Errorf("the file is %q, %v", data, err)
			}
		})
	}
}

// assertKeptUntilForced checks that the external edit coexists with both rules and that only a forced revert deletes it.
func assertKeptUntilForced(t *testing.T, h *Host) {
	t.Helper()
	data, err := os.ReadFile(h.Path("/etc/keys"))
	if err != nil {
		t.Fatal(err)
	}
	assertEqual(t, "content", "KEY\t7\nmine\nOTHER yes\n", string(data))
	err = Revert(t.Context(), h, Options{})
	if changed := (*ChangedError)(nil); !errors.As(err, &changed) || len(changed.Findings) != 1 ||
		!strings.Contains(err.Error(), "+mine\n") {
		t.Errorf("revert says %v", err)
	}
	if err := Revert(t.Context(), h, Options{Force: true}); err != nil {
		t.Fatal(err)
	}
}

func TestFailedRuleRollsBack(t *testing.T) {
	service := &Service{Check: [][]string{{"check", "it"}}, Reload: [][]string{{"reload", "it"}}}
	rules := []Rule{
		{ID: "good", Profile: Server, Items: staticItems(Block{Path: "/etc/main", Lines: []string{"good"}, Service: service})},
		{ID: "bad", Profile: Server,
			Items: staticItems(Block{Path: "/etc/main", Lines: []string{"bad"}, Service: service}, File{Path: "/etc/x/y", Content: "1"},
				Command{Name: "age", Want: "1", Get: []string{"get", "age"},
					Set: func(v string) [][]string { return [][]string{{"set", "age", v}} }})},
		{ID: "no-effect", Profile: Server, Items: staticItems(File{Path: "/etc/no", Content: "1"},
			Probe{Name: "effect", Want: "an effect",
				Check: func(context.Context, *Host) (string, bool, error) { return "none", false, nil }})},
		{ID: "left", Profile: Server,
			Items: staticItems(Probe{Name: "alone", Want: "it",
				Check: func(context.Context, *Host) (string, bool, error) { return "not it", false, nil }})},
		{ID: "last", Profile: Server, Items: staticItems(File{Path: "/etc/last", Content: "1"})},
	}
	for _, c := range []struct {
		name  string
		fails string // only once "bad" is there
		want  Status
	}{
		{"validation", "check it", Failed},
		{"a command", "set age 1", Failed},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, f := newTestHost(t)
			withRules(t, rules...)
			writeFile(t, h, "/etc/main", "theirs\n", 0o640)
			f.state["age"] = "9"
			h.Run = func(ctx context.Context, args ...string) (string, error) {
				data, err := os.ReadFile(h.Path("/etc/main"))
				f.fails[c.fails] = err == nil && strings.Contains(string(data), "bad")
				return f.run(ctx, args...)
			}
			report := mustApply(t, h, Options{Profile: Server})
			assertEqual(t, "statuses", map[string]Status{"good": Applied, "bad": c.want,
				"no-effect": Failed, "left": Noncompliant, "last": Applied}, statuses(report))
			data, _ := os.ReadFile(h.Path("/etc/main"))
			assertEqual(t, "content", "theirs\n# BEGIN pgha\n"+blockNote+"\ngood\n# END pgha\n", string(data))
			assertEqual(t, "state", "9", f.state["age"])
			for _, path := range []string{"/etc/x", "/etc/no"} {
				if h.Exists(path) {
					t.Errorf("%s is left", path)
				}
			}
			reloads := 0
			for _, command := range f.commands {
				if command == "reload it" {
					reloads++
				}
			}
			if reloads != 1 {
				t.Errorf("the service was told %d times", reloads)
			}
			appliedIDs, err := AppliedRules(h)
			if err != nil {
				t.Fatal(err)
			}
			assertEqual(t, "rules in the record", []string{"good", "last"}, appliedIDs)
		})
	}
}

func TestConcurrentRunIsRejected(t *testing.T) {
	h, _ := sampleHost(t)
	unlock, err := h.lock()
	if err != nil {
		t.Fatal(err)
	}
	defer unlock()
	for name, run := range map[string]func() error{
		"apply":  func() error { _, err := Apply(t.Context(), h, Options{Profile: Server}); return err },
		"revert": func() error { return Revert(t.Context(), h, Options{}) },
	} {
		if err := run(); err == nil || !strings.Contains(err.Error(), "another pgha harden") {
			t.Errorf("%s beside another says %v", name, err)
		}
	}
}

func TestNewerRecordIsRejected(t *testing.T) {
	h, _ := sampleHost(t)
	writeFile(t, h, DefaultDir+"/record.json", `{"version": 2, "entries": []}`, 0o600)
	if _, err := Drift(t.Context(), h); err == nil || !strings.Contains(err.Error(), "version 2") {
		t.Errorf("error is %v", err)
	}
}
