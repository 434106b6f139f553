package clustertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestExitCodeNeedsFinishedProgram(t *testing.T) {
	for _, c := range []struct {
		args     []string
		want     int
		finished bool
	}{
		{[]string{"sh", "-c", "exit 0"}, 0, true},
		{[]string{"sh", "-c", "exit 3"}, 3, true},
		{[]string{"/nonexistent"}, 0, false},
		{[]string{"sh", "-c", "/nonexistent"}, 0, false}, // a host's commands run in a shell
		{[]string{"sh", "-c", "kill -KILL $$"}, 0, false},
	} {
		got, err := exitCode(exec.Command(c.args[0], c.args[1:]...))
		if got != c.want || (err == nil) != c.finished {
			t.Errorf("%q: status %d, error %v; want %d, finished: %t", c.args, got, err, c.want, c.finished)
		}
	}
}

func TestFindDataRaces(t *testing.T) {
	dir := t.TempDir()
	Must(t, os.WriteFile(filepath.Join(dir, "n1.err"), []byte("started\n"), 0o600))
	Must(t, findDataRaces(dir))
	const stderr = "==================\nWARNING: DATA RACE\nWrite at 0x1\n==================\nstopped\n"
	Must(t, os.WriteFile(filepath.Join(dir, "n2.err"), []byte(stderr), 0o600))
	err := findDataRaces(dir)
	if err == nil || err.Error() != "n2.err: WARNING: DATA RACE\nWrite at 0x1\n==================" {
		t.Errorf("got %v, want the report of n2", err)
	}
}
