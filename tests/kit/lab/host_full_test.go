//go:build full

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"pgha/internal/base/host"
	"pgha/tests/kit/must"
)

func TestPowerCycle(t *testing.T) {
	ctx := testCtx(t)
	l := newLab(t, "aa", "bb")
	a := l.Host("aa")
	startEcho(t, a)
	startEcho(t, l.Host("bb"))
	conn, err := l.Dial(ctx, "tcp", "aa:"+echoPort)
	must.Succeed(t, err)
	defer conn.Close()
	must.Succeed(t, exchange(conn, "before", waitTimeout))

	_, err = a.Run(ctx, "sh", "-c", `echo kept >/var/lib/pgha/file; echo lost >/run/file; (setsid sleep 100000 &); (setsid sleep 100001 &)`)
	must.Succeed(t, err)
	var daemons []Proc
	eventually(t, "daemons", func() error {
		daemons = sleepers(t, a)
		if len(daemons) != 2 {
			return fmt.Errorf("%d daemons", len(daemons))
		}
		return nil
	})
	// Init reaps dead orphans.
	must.Succeed(t, a.Kill(daemons[0].NSPID, syscall.SIGKILL))
	eventually(t, "death of a daemon", func() error {
		if n := len(sleepers(t, a)); n != 1 {
			return fmt.Errorf("%d daemons", n)
		}
		return nil
	})
	wrapper := start(t, a.Command(ctx, "sleep", "100002"))
	procs, err := a.Processes()
	must.Succeed(t, err)

	must.Succeed(t, a.PowerOff())
	for _, p := range procs {
		if _, err := os.Stat(fmt.Sprintf("/proc/%d/ns/pid", p.PID)); err == nil {
			t.Errorf("process %d (%v) survived", p.PID, p.Cmdline)
		}
	}
	if err := wrapper.Wait(); err == nil {
		t.Error("a command survived")
	}
	// Peers see neither a FIN nor a reset.
	if err := exchange(conn, "during", silenceTimeout); !isTimeout(err) {
		t.Errorf("connection to a host that is off: %v, want silence", err)
	}
	if err := tryEcho(l.Host("bb").Dial, a, arpTimeout); !isTimeout(err) {
		t.Errorf("dialling a host that is off: %v, want silence", err)
	}
	if a.Alive() || a.PID() != 0 {
		t.Error("alive while off")
	}
	must.Succeed(t, a.PowerOff())
	if err := a.Command(ctx, "true").Run(); err == nil {
		t.Error("ran a command on a host that is off")
	}

	must.Succeed(t, l.Cut("aa", "bb"))
	must.Succeed(t, a.PowerOn(ctx))
	must.Succeed(t, a.PowerOn(ctx))
	out, err := a.Run(ctx, "sh", "-c", "cat /var/lib/pgha/file; ls -A /run /dev/shm | grep -v :")
	if strings.TrimSpace(out) != "kept" {
		t.Errorf("after power on: %q, %v; want the disk kept and /run empty", out, err)
	}
	startEcho(t, a)
	checkReachability(t, l, "power on with a cut link", "aa>bb", "bb>aa")
	must.Succeed(t, l.Heal("aa", "bb"))
	checkReachability(t, l, "healed after power on")

	// The death of init also counts as a power failure.
	must.Succeed(t, unix.Kill(a.PID(), unix.SIGKILL))
	eventually(t, "death of init", func() error {
		if a.Alive() {
			return fmt.Errorf("alive")
		}
		return nil
	})
	must.Succeed(t, a.PowerOn(ctx))
	startEcho(t, a)
}

func sleepers(t *testing.T, h *Host) []Proc {
	t.Helper()
	procs, err := h.Processes()
	must.Succeed(t, err)
	return slices.DeleteFunc(procs, func(p Proc) bool { return p.Comm != "sleep" })
}

func TestFreeze(t *testing.T) {
	ctx := testCtx(t)
	l := newLab(t, "aa")
	a := l.Host("aa")
	echo := startEcho(t, a)
	// Start a process that forks constantly, and another that is already stopped.
	start(t, a.Command(ctx, "sh", "-c", "while :; do /bin/true; done"))
	stopped := start(t, a.Command(ctx, "sleep", "100000"))
	eventually(t, "stop by hand", func() error {
		s := sleepers(t, a)
		switch {
		case len(s) != 1:
			return fmt.Errorf("%d sleepers", len(s))
		case s[0].State != 'T':
			return errors.Join(errors.New("it is not stopped yet"), a.Signal(stopped, syscall.SIGSTOP))
		}
		return nil
	})
	conn, err := l.Dial(ctx, "tcp", "aa:"+echoPort)
	must.Succeed(t, err)
	defer conn.Close()
	must.Succeed(t, exchange(conn, "before", waitTimeout))

	for range 3 {
		must.Succeed(t, a.Freeze())
		must.Succeed(t, a.Freeze())
		procs, err := a.Processes()
		must.Succeed(t, err)
		for _, p := range procs {
			if !strings.ContainsRune("TDZ", rune(p.State)) {
				t.Errorf("%v is in state %c", p.Cmdline, p.State)
			}
		}
		if err := exchange(conn, "during", silenceTimeout); !isTimeout(err) {
			t.Errorf("a frozen host: %v, want silence", err)
		}
		must.Succeed(t, a.Thaw())
		must.Succeed(t, a.Thaw())
		must.Succeed(t, expect(conn, "during", waitTimeout))
	}
	if s := sleepers(t, a); len(s) != 1 || s[0].State != 'T' {
		t.Errorf("thaw changed what was stopped by hand: %v", s)
	}
	// The wrapper sees the exit of a command that was stopped and resumed.
	must.Succeed(t, a.Signal(stopped, syscall.SIGCONT))
	must.Succeed(t, a.Signal(stopped, syscall.SIGTERM))
	if err := stopped.Wait(); err == nil || stopped.ProcessState.ExitCode() != 128+15 {
		t.Errorf("a command ended by SIGTERM gives %v", err)
	}
	// Killing the wrapper kills the command.
	must.Succeed(t, echo.Process.Kill())
	_ = echo.Wait()
	eventually(t, "death of the echo server", func() error {
		if err := tryEcho(l.Dial, a, time.Second); err == nil {
			return fmt.Errorf("it answers")
		}
		return nil
	})
	must.Succeed(t, a.Freeze())
	must.Succeed(t, a.PowerOff())
	must.Succeed(t, a.PowerOn(ctx))
	startEcho(t, a)
}

func TestPostgreSQLOnTwoHosts(t *testing.T) {
	ctx := testCtx(t)
	l := newLab(t, "aa", "bb")
	installed, err := host.PostgresBinDirs()
	if err != nil || len(installed) == 0 {
		t.Fatalf("PostgreSQL is not installed: %v", err)
	}
	bin := installed[0].BinDir + "/"
	for _, h := range l.Hosts() {
		for _, args := range [][]string{
			{bin + "initdb", "-D", "/var/lib/pgha/pg", "-A", "trust", "-N"},
			{"sh", "-c", "echo host all all " + Subnet().String() + " trust >>/var/lib/pgha/pg/pg_hba.conf"},
			{bin + "pg_ctl", "-D", "/var/lib/pgha/pg", "-w", "-l", "/dev/shm/log", "-o",
				"-c listen_addresses=* -c port=5442 -c unix_socket_directories=/dev/shm -c shared_memory_type=sysv", "start"},
		} {
			if args[0] == bin+"initdb" {
				_, err := h.Run(ctx, "install", "-d", "-o", "postgres", "/var/lib/pgha/pg")
				must.Succeed(t, err)
			}
			_, err := h.RunAs(ctx, "postgres", args[0], args[1:]...)
			must.Succeed(t, err)
		}
	}
	ids := map[string]bool{}
	for _, h := range l.Hosts() {
		cfg, err := pgx.ParseConfig("postgres://postgres@" + h.Name() + ":5442/postgres?sslmode=disable")
		must.Succeed(t, err)
		cfg.DialFunc = l.Dial
		cfg.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
		conn, err := pgx.ConnectConfig(ctx, cfg)
		must.Succeed(t, err)
		var id, from string
		must.Succeed(t, conn.QueryRow(ctx, "select system_identifier::text, host(inet_client_addr()) from pg_control_system()").Scan(&id, &from))
		must.Succeed(t, conn.Close(ctx))
		ids[id] = true
		if from != ClientAddr().String() {
			t.Errorf("%s sees the client as %s", h.Name(), from)
		}
	}
	if len(ids) != 2 {
		t.Errorf("system identifiers %v, want two", ids)
	}
	out, err := l.Command(ctx, "psql", "-XAtc", "select 40+2", "-h", l.Host("bb").Addr().String(),
		"-p", "5442", "-U", "postgres").CombinedOutput()
	if err != nil || string(out) != "42\n" {
		t.Errorf("psql from the switch: %q, %v", out, err)
	}
	// The power-cycled server recovers while the other keeps running.
	must.Succeed(t, l.Host("aa").PowerOff())
	must.Succeed(t, l.Host("aa").PowerOn(ctx))
	_, err = l.Host("aa").RunAs(ctx, "postgres", bin+"pg_ctl", "-D", "/var/lib/pgha/pg", "-w", "-l", "/dev/shm/log", "-o",
		"-c port=5442 -c unix_socket_directories=/dev/shm -c shared_memory_type=sysv", "start")
	must.Succeed(t, err)
}
