//go:build integration || full

package pgtool

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestKillAllIn(t *testing.T) {
	start := func(workingDir, arg string) int {
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", "trap exit QUIT; echo; read line", "sh", arg)
		cmd.Dir = workingDir
		_, _ = cmd.StdinPipe()
		out, _ := cmd.StdoutPipe()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
		_, _ = out.Read(make([]byte, 1))
		return cmd.Process.Pid
	}
	dir, otherDir := t.TempDir(), t.TempDir()
	start(dir, "")
	start(otherDir, "--pg1-path="+dir)
	start(otherDir, "--new-datadir="+dir)
	unrelated := start(otherDir, "--pg1-path="+dir+".beside")
	if err := KillAllIn(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	if left, err := Processes(dir, otherDir); err != nil || !slices.Equal(left, []int{unrelated}) {
		t.Errorf("left: %v, %v; want only %d", left, err, unrelated)
	}
}

func TestRunLimitsOutput(t *testing.T) {
	out, err := Tools{BinDir: "/bin", Command: exec.CommandContext}.Run(t.Context(), "sh", "-c", "seq 700000; echo cause >&2; exit 3")
	if len(out.Stdout) != 4<<20 || err == nil || len(err.Error()) > 200 || !strings.HasSuffix(err.Error(), "cause") {
		t.Errorf("%d bytes, error %.300v", len(out.Stdout), err)
	}
}
