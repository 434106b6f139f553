//go:build integration || full

package harden

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
)

// TestPermRejectsUnsafePaths checks that apply and restore refuse symlinks and directories that other users can write.
func TestPermRejectsUnsafePaths(t *testing.T) {
	h, _ := newTestHost(t)
	writeFile(t, h, "/bin/bash", "", 0o755)
	writeFile(t, h, "/home/ann/file", "", 0o644)
	writeFile(t, h, "/etc/file", "", 0o644)
	if err := errors.Join(os.Symlink(h.Path("/bin/bash"), h.Path("/etc/link")), os.Chown(h.Path("/home/ann"), 1000, 1000)); err != nil {
		t.Fatal(err)
	}
	before := snapshot(t, h)
	for _, path := range []string{"/etc/link", "/home/ann/file"} {
		if _, _, err := (Perm{Path: path, Max: 0o600}).Inspect(t.Context(), h); err == nil ||
			!strings.Contains(err.Error(), "was not changed") {
			t.Errorf("%s: found says %v", path, err)
		}
		if err := (Perm{Path: path, Max: 0o600}).apply(t.Context(), h); err == nil {
			t.Errorf("%s: apply changes it", path)
		}
		if err := h.restore(t.Context(), systemState{Kind: "mode", Name: path, Original: "0777 1000:1000"}, true); err == nil {
			t.Errorf("%s: restore changes it", path)
		}
	}
	assertEqual(t, "tree", before, snapshot(t, h))
	if err := (Perm{Path: "/etc/file", Max: 0o600}).apply(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(h.Path("/etc/file")); err != nil || info.Mode() != 0o600 {
		t.Errorf("root's own file: %v, %v", info, err)
	}
}

func TestKeyWritableByOthersIsIgnored(t *testing.T) {
	const path = "/home/ops/.ssh/authorized_keys"
	ops := Account{Name: "ops", UID: 1000, Home: "/home/ops"}
	for _, dir := range []string{path, "/home/ops/.ssh", "/home/ops"} {
		h, _ := newTestHost(t)
		writeFile(t, h, path, testPublicKey, 0o600)
		if !h.hasKey(ops, nil, true) {
			t.Fatal("a good key does not count")
		}
		if err := os.Chmod(h.Path(dir), 0o770); err != nil {
			t.Fatal(err)
		}
		if h.hasKey(ops, nil, true) {
			t.Errorf("a key counts though its group can write to %s", dir)
		}
		if err := errors.Join(os.Chmod(h.Path(dir), 0o700), os.Chown(h.Path(dir), 1001, 1001)); err != nil {
			t.Fatal(err)
		}
		if h.hasKey(ops, nil, true) {
			t.Errorf("a key counts though %s is another account's", dir)
		}
	}
}

func TestRecordOmitsHostKeys(t *testing.T) {
	h, _ := sshdHost(t, debianSshdConfig)
	writeFile(t, h, "/etc/ssh/ssh_host_ed25519_key", "private", 0o644)
	withRules(t, sshdFileRules()...)
	assertEqual(t, "status", Applied, statuses(mustApply(t, h, Options{IDs: []string{"sshd-key-modes"}}))["sshd-key-modes"])
	if _, err := os.Stat(h.blobPath(checksum([]byte("private")))); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the key is in the record (%v)", err)
	}
}

// TestRollbackContinuesAfterError checks that only the change that cannot be undone stays in the record.
func TestRollbackContinuesAfterError(t *testing.T) {
	h, f := newTestHost(t)
	writeFile(t, h, "/etc/first", "theirs", 0o644)
	f.state["age"] = "9"
	f.fails["set age 9"] = true
	withRules(t, Rule{ID: "bad", Profile: Server, Items: staticItems(
		File{Path: "/etc/first", Content: "ours"},
		Command{Name: "age", Want: "1", Get: []string{"get", "age"},
			Set: func(v string) [][]string { return [][]string{{"set", "age", v}} }},
		File{Path: "/etc/last", Content: "ours"},
		Probe{Name: "never", Want: "it", Check: func(context.Context, *Host) (string, bool, error) { return "not it", false, nil }},
	)})
	assertEqual(t, "status", Failed, mustApply(t, h, Options{}).Results[0].Status)
	data, err := os.ReadFile(h.Path("/etc/first"))
	if err != nil || string(data) != "theirs" || h.Exists("/etc/last") {
		t.Errorf("files were not put back: %q, %v", data, err)
	}
	r, err := h.loadRecord()
	if err != nil || len(r.Entries) != 1 || r.find("command age") == nil {
		t.Fatalf("record has %d entries, %v", len(r.Entries), err)
	}
	f.fails["set age 9"] = false
	if err := Revert(t.Context(), h, Options{}); err != nil {
		t.Fatal(err)
	}
	assertEqual(t, "state", "9", f.state["age"])
	assertNoRecord(t, h)
}
