//go:build integration || full

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"go.uber.org/goleak"

	"pgha/tests/kit/must"
)

const (
	helperEnv = "LAB_TEST_HELPER"
	echoPort  = "7000"
	// waitTimeout bounds waits for expected events, silenceTimeout for events that must not occur.
	waitTimeout    = 60 * time.Second
	silenceTimeout = 300 * time.Millisecond
	// arpTimeout exceeds the three seconds after which a kernel without permanent neighbours reports "no route to host".
	arpTimeout = 5 * time.Second
)

func TestMain(m *testing.M) {
	MaybeInit()
	switch os.Getenv(helperEnv) {
	case "echo":
		helperExit(echoServer())
	case "owner":
		helperExit(runOwnerUntilKilled())
	}
	goleak.VerifyTestMain(m)
}

func helperExit(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

func echoServer() error {
	ln, err := net.Listen("tcp", ":"+echoPort)
	if err != nil {
		return err
	}
	for {
		c, err := ln.Accept()
		if err != nil {
			return err
		}
		go func() {
			_, _ = io.Copy(c, c)
			_ = c.Close()
		}()
	}
}

func newLab(t *testing.T, names ...string) *Lab {
	t.Helper()
	ctx := testCtx(t)
	l, err := New(ctx, Options{Dir: t.TempDir(), Log: slog.New(slog.NewTextHandler(t.Output(), nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	for _, name := range names {
		if _, err := l.AddHost(ctx, name, HostOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

func testCtx(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// eventually polls until f returns nil.
func eventually(t *testing.T, desc string, f func() error) {
	t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v", desc, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// start runs a command on the host until the test ends or it is killed.
func start(t *testing.T, cmd *exec.Cmd) *exec.Cmd {
	t.Helper()
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return cmd
}

// startEcho starts an echo server on the host and waits until the clients reach it.
func startEcho(t *testing.T, h *Host) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	must.Succeed(t, err)
	cmd := h.Command(context.Background(), self)
	cmd.Env = append(cmd.Env, helperEnv+"=echo")
	start(t, cmd)
	eventually(t, "echo server on "+h.Name(), func() error { return tryEcho(h.lab.Dial, h, time.Second) })
	return cmd
}

type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

func tryEcho(dial dialFunc, to *Host, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c, err := dial(ctx, "tcp", to.Name()+":"+echoPort)
	if err != nil {
		return err
	}
	defer c.Close()
	return exchange(c, "hello", timeout)
}

func exchange(c net.Conn, msg string, timeout time.Duration) error {
	if _, err := io.WriteString(c, msg); err != nil {
		return err
	}
	return expect(c, msg, timeout)
}

func expect(c net.Conn, msg string, timeout time.Duration) error {
	if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	got := make([]byte, len(msg))
	if _, err := io.ReadFull(c, got); err != nil {
		return err
	}
	if string(got) != msg {
		return fmt.Errorf("got %q, want %q", got, msg)
	}
	return nil
}

func isTimeout(err error) bool {
	var n net.Error
	return errors.As(err, &n) && n.Timeout()
}

// checkReachability checks that the "from>to" pairs in blocked time out and that all other pairs connect.
func checkReachability(t *testing.T, l *Lab, desc string, blocked ...string) {
	t.Helper()
	from := map[string]dialFunc{Clients: l.Dial}
	for _, h := range l.Hosts() {
		from[h.Name()] = h.Dial
	}
	for name, dial := range from {
		for _, to := range l.Hosts() {
			if name == to.Name() {
				continue
			}
			route := name + ">" + to.Name()
			if slices.Contains(blocked, route) {
				err := tryEcho(dial, to, silenceTimeout)
				if !isTimeout(err) {
					t.Errorf("%s: %s gives %v, want silence", desc, route, err)
				}
			} else {
				eventually(t, desc+": "+route, func() error { return tryEcho(dial, to, 5*time.Second) })
			}
		}
	}
}

func TestHostRulesetIsIsolated(t *testing.T) {
	l := newLab(t, "aa", "bb")
	for _, h := range l.Hosts() {
		startEcho(t, h)
	}
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", l.Host("aa").PID()))
	must.Succeed(t, err)
	defer ns.Close()
	conn, err := nftables.New(nftables.WithNetNSFd(int(ns.Fd())))
	must.Succeed(t, err)
	table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyINet, Name: "test"})
	chain := conn.AddChain(&nftables.Chain{Name: "in", Table: table, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter})
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: append(
		matchName(expr.MetaKeyIIFNAME, "eth0"), &expr.Verdict{Kind: expr.VerdictDrop})})
	must.Succeed(t, conn.Flush())
	checkReachability(t, l, "with a rule on aa", Clients+">aa", "aa>bb", "bb>aa")
	eventually(t, "aa to itself", func() error { return tryEcho(l.Host("aa").Dial, l.Host("aa"), 5*time.Second) })
	machine, err := nftables.New()
	must.Succeed(t, err)
	tables, err := machine.ListTables()
	must.Succeed(t, err)
	for _, table := range tables {
		if table.Name == "pghalab" || table.Name == "test" {
			t.Errorf("the machine's own ruleset has the lab's table %s", table.Name)
		}
	}
}

// runOwnerUntilKilled creates a lab, prints the PIDs of its processes and blocks.
func runOwnerUntilKilled() error {
	ctx := context.Background()
	l, err := New(ctx, Options{Dir: os.Getenv("LAB_TEST_DIR"), RealDisks: true})
	if err != nil {
		return err
	}
	h, err := l.AddHost(ctx, "aa", HostOptions{})
	if err != nil {
		return err
	}
	if _, err := h.Run(ctx, "sh", "-c", "setsid sleep 100000 >/dev/null 2>&1 &"); err != nil {
		return err
	}
	client := l.Command(ctx, "sleep", "100004")
	if err := client.Start(); err != nil {
		return err
	}
	procs, err := h.Processes()
	if err != nil {
		return err
	}
	fmt.Print(client.Process.Pid)
	for _, p := range procs {
		fmt.Print(" ", p.PID)
	}
	fmt.Println()
	select {}
}
