//go:build full

package supervisor

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"pgha/supervisor/confine"
	"pgha/tests/kit/wait"
)

// The host's HAProxy must start, reload and respond while confined.
func TestHAProxyRunsConfined(t *testing.T) {
	dir := t.TempDir()
	for d := dir; d != os.TempDir(); d = filepath.Dir(d) {
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	runDir := filepath.Join(dir, "own")
	conf := filepath.Join(dir, "conf")
	const uid, gid = 61004, 61005
	for _, d := range []string{runDir, conf} {
		if err := errors.Join(os.Mkdir(d, 0o700), os.Chown(d, uid, gid)); err != nil {
			t.Fatal(err)
		}
	}
	text := fmt.Sprintf(`global
  log stderr format raw daemon
  stats socket %[1]s/admin.sock mode 600 level admin expose-fd listeners
  nbthread %[2]d
defaults
  mode http
  timeout client 5s
  timeout server 5s
  timeout connect 5s
frontend f
  bind %[1]s/front.sock
  http-request return status 200
`, runDir, runtime.NumCPU())
	cfg := filepath.Join(conf, "haproxy.cfg")
	if err := errors.Join(os.WriteFile(cfg, []byte(text), 0o600), os.Chown(cfg, uid, gid)); err != nil {
		t.Fatal(err)
	}
	s := testSpec(t, "")
	s.Path, s.Args, s.KillGroup = "/usr/sbin/haproxy", []string{"-W", "-S", runDir + "/master.sock", "-f", cfg}, true
	s.User = &User{UID: uid, GID: gid}
	s.Confine = &confine.Policy{Profile: confine.Proxy, Read: []string{conf}, Write: []string{runDir}}
	p, logs := startProcess(t, s)
	assertConfinement(t, p.Status(), confine.Full)
	// HAProxy may let a connection to its master hang while it reloads.
	query := func(socket, command string) string {
		conn, err := net.DialTimeout("unix", socket, time.Second)
		if err != nil {
			return ""
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(2 * time.Second)); err != nil {
			return ""
		}
		if _, err := io.WriteString(conn, command+"\n"); err != nil {
			return ""
		}
		out, _ := io.ReadAll(conn)
		return string(out)
	}
	var old string
	t.Cleanup(func() { out := logs.output(); t.Logf("%q", out[max(0, len(out)-10):]) })
	wait.Until(t, "HAProxy to answer", func() bool {
		old = query(runDir+"/admin.sock", "show info")
		return strings.Contains(old, "Pid:")
	})
	pidOf := func(info string) string {
		_, p, _ := strings.Cut(info, "\nPid: ")
		l, _, _ := strings.Cut(p, "\n")
		return l
	}
	first := pidOf(old)
	wait.Until(t, "HAProxy's master to know its worker",
		func() bool { return strings.Contains(query(runDir+"/master.sock", "show proc"), first) })
	query(runDir+"/master.sock", "reload")
	wait.Until(t, "another worker", func() bool {
		pid := pidOf(query(runDir+"/admin.sock", "show info"))
		return pid != "" && pid != first
	})
	if st := p.Status(); st.Restarts != 0 {
		t.Errorf("HAProxy was started again: %+v", st)
	}
	for _, line := range logs.output() {
		if strings.Contains(line, "ALERT") || strings.Contains(strings.ToLower(line), "not permitted") {
			t.Errorf("HAProxy complains: %s", line)
		}
	}
}
