package systemd

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
)

func TestUnitTextRefusesPaths(t *testing.T) {
	for _, path := range []string{"", "pgha", "./pgha", "/opt/my apps/pgha", "/opt/%i/pgha",
		"/opt/$x", "/opt/../pgha", "/opt//pgha", "/pgha\nUser=x", "/pgha;"} {
		if _, err := UnitText(Unit{Binary: path}); err == nil {
			t.Errorf("%q was accepted", path)
		}
	}
}

func TestNotify(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "notify")
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	t.Setenv("NOTIFY_SOCKET", socket)
	buf := make([]byte, 100)
	for want, notify := range map[string]func() error{
		"READY=1":                          NotifyReady,
		"STOPPING=1":                       NotifyStopping,
		"WATCHDOG=1":                       NotifyWatchdog,
		"STATUS=waiting for node2 to join": func() error { return NotifyStatus("waiting for node2 to join") },
	} {
		if err := notify(); err != nil {
			t.Fatal(err)
		}
		n, err := l.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		if got := string(buf[:n]); got != want {
			t.Errorf("sent %q, want %q", got, want)
		}
	}
	t.Setenv("NOTIFY_SOCKET", socket+".gone")
	if err := NotifyReady(); err == nil {
		t.Error("no error though nobody listens")
	}
	t.Setenv("NOTIFY_SOCKET", "")
	if err := NotifyReady(); err != nil {
		t.Errorf("without a service manager: %v", err)
	}
}

func TestWatchdogInterval(t *testing.T) {
	ownPID := strconv.Itoa(os.Getpid())
	for _, tc := range []struct {
		usec, pid string
		want      time.Duration
	}{
		{"", "", 0}, {"10000000", "", 10 * time.Second}, {"10000000", ownPID, 10 * time.Second},
		{"10000000", "1", 0}, {"soon", ownPID, 0},
	} {
		t.Setenv("WATCHDOG_USEC", tc.usec)
		t.Setenv("WATCHDOG_PID", tc.pid)
		if got := WatchdogInterval(); got != tc.want {
			t.Errorf("WATCHDOG_USEC=%q WATCHDOG_PID=%q: %v, want %v", tc.usec, tc.pid, got, tc.want)
		}
	}
}

func TestDecideStop(t *testing.T) {
	withJob := func(kind string) []dbus.JobStatus {
		return []dbus.JobStatus{{Unit: "other.service", JobType: "start"}, {Unit: UnitName, JobType: kind}}
	}
	for name, tc := range map[string]struct {
		system string
		jobs   []dbus.JobStatus
		want   StopReason
	}{
		"nothing known":          {"running", nil, Unknown},
		"another unit's job":     {"running", []dbus.JobStatus{{Unit: "other.service", JobType: "stop"}}, Unknown},
		"stop":                   {"running", withJob("stop"), StopUnit},
		"stop, degraded":         {"degraded", withJob("stop"), StopUnit},
		"restart":                {"running", withJob("restart"), RestartUnit},
		"try-restart":            {"running", withJob("try-restart"), RestartUnit},
		"start":                  {"starting", withJob("start"), Unknown},
		"shutdown":               {"stopping", withJob("stop"), Shutdown},
		"shutdown in a restart":  {"stopping", withJob("restart"), Shutdown},
		"shutdown, jobs unknown": {"stopping", nil, Shutdown},
	} {
		if got := decideStop(tc.system, tc.jobs); got != tc.want {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
	}
}
