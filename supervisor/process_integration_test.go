//go:build integration || full

package supervisor

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/internal/base/procstat"
)

func TestChildIsIndependentAndClean(t *testing.T) {
	for _, k := range []string{"NOTIFY_SOCKET", "SECRET_OF_PARENT"} {
		t.Setenv(k, "leaked")
	}
	s := testSpec(t, `echo "uid $(id -u) gid $(id -g) groups $(id -G)"; env; echo "nofile $(ulimit -n)"; echo ready; `+loopScript)
	s.Env = append(s.Env, "A=1", "NOTIFY_SOCKET=x", "WATCHDOG_USEC=1", "WATCHDOG_PID=1", "LISTEN_FDS=1",
		"INVOCATION_ID=x", "JOURNAL_STREAM=x", MarkerEnv+"=forged")
	s.User = &User{UID: 12345, GID: 23456, Groups: []uint32{34567, 45678}}
	s.Limits.NoFile = 777
	adj := 321
	s.OOMScoreAdj = &adj
	var before unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &before); err != nil {
		t.Fatal(err)
	}
	p, logs := startProcess(t, s)
	waitOutput(t, logs, "ready")
	out := logs.output()
	for _, want := range []string{"uid 12345 gid 23456 groups 23456 34567 45678", "A=1", "nofile 777", MarkerEnv + "=" + s.Marker} {
		if !slices.Contains(out, want) {
			t.Errorf("no %q in %q", want, out)
		}
	}
	for _, line := range out {
		if k, _, ok := strings.Cut(line, "="); ok && !slices.Contains([]string{"A", "PATH", "PWD", "OLDPWD", "SHLVL", "_", MarkerEnv}, k) {
			t.Errorf("the child's environment has %q", line)
		}
	}
	pid := p.Status().PID
	st, err := procstat.Read(pid)
	if err != nil || st.Session != pid || st.Group != pid {
		t.Errorf("session %d and group %d of process %d, %v; want its own", st.Session, st.Group, pid, err)
	}
	if data, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid)); err != nil || strings.TrimSpace(string(data)) != "321" {
		t.Errorf("OOM score adjustment %q, %v", data, err)
	}
	for _, fd := range []string{"1", "2"} {
		if to, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", pid, fd)); err != nil || to != s.LogFile {
			t.Errorf("descriptor %s goes to %q, %v; want the log file", fd, to, err)
		}
	}
	var after unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &after); err != nil || after != before {
		t.Errorf("own limit of open files was %v and is %v, %v", before, after, err)
	}
}
