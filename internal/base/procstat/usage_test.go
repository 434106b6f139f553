package procstat

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"testing"
	"time"
)

func TestParseUsage(t *testing.T) {
	const stat = "42 (a) b) (c) S 7 8 9 0 -1 4194560 1 2 3 4 100 200 300 400 20 0 1 0 123456 9 9"
	for _, c := range []struct {
		name   string
		reaped bool
		want   Usage
	}{
		{"alone", false, Usage{123456, 3 * time.Second, 70 << 12, 30 << 12}},
		{"with children that have ended", true, Usage{123456, 10 * time.Second, 70 << 12, 30 << 12}},
	} {
		got, err := parseUsage([]byte(stat), []byte("900 100 30 1 0 50 0\n"), c.reaped, 1<<12)
		if err != nil || got != c.want {
			t.Errorf("%s: %+v, %v; want %+v", c.name, got, err, c.want)
		}
	}
	for _, bad := range [][2]string{{"", "900 100 30"}, {stat, ""}, {stat, "900 30 100"},
		{"42 (a) S 7 8 9 0 -1 4194560 1 2 3 4 x 200 300 400 20 0 1 0 123456 9 9", "900 100 30"}} {
		if _, err := parseUsage([]byte(bad[0]), []byte(bad[1]), false, 1<<12); err == nil {
			t.Errorf("no error for %q", bad)
		}
	}
}

func TestReadUsage(t *testing.T) {
	alone, err := ReadUsage(os.Getpid(), 0)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/bin/sleep", "600")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	both, err := ReadUsage(os.Getpid(), 100)
	if err != nil || both.Started != alone.Started || both.CPU < alone.CPU || both.Memory == 0 {
		t.Errorf("%+v, %v; alone it was %+v", both, err, alone)
	}
	if _, err := ReadUsage(1<<30, 1); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no process: %v", err)
	}
}
