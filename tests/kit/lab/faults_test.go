//go:build integration || full

package lab

import (
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

// A one-way cut breaks TCP in both directions, so only a UDP datagram reveals which direction is cut.
func TestCutOneWay(t *testing.T) {
	l := newLab(t, "aa", "bb", "cc")
	for _, h := range l.Hosts() {
		startEcho(t, h)
	}
	got := make(chan string, 100)
	var pc net.PacketConn
	must.Succeed(t, l.Host("bb").InNetwork(func() (err error) {
		pc, err = net.ListenPacket("udp4", ":7001")
		return err
	}))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for b := make([]byte, 100); ; {
			n, _, err := pc.ReadFrom(b)
			if err != nil {
				return
			}
			got <- string(b[:n])
		}
	}()
	t.Cleanup(func() {
		_ = pc.Close()
		<-done
	})
	udp, err := l.Host("aa").Dial(testCtx(t), "udp", "bb:7001")
	must.Succeed(t, err)
	defer udp.Close()

	must.Succeed(t, l.CutOneWay("bb", "aa"))
	checkReachability(t, l, "bb to aa", "aa>bb", "bb>aa")
	_, err = udp.Write([]byte("first"))
	must.Succeed(t, err)
	select {
	case msg := <-got:
		if msg != "first" {
			t.Errorf("got %q", msg)
		}
	case <-time.After(waitTimeout):
		t.Error("bb is cut off from aa, but aa's datagram must arrive")
	}
	must.Succeed(t, l.HealOneWay("bb", "aa"))
	must.Succeed(t, l.CutOneWay("aa", "bb"))
	checkReachability(t, l, "aa to bb", "aa>bb", "bb>aa")
	_, err = udp.Write([]byte("second"))
	must.Succeed(t, err)
	select {
	case msg := <-got:
		t.Errorf("aa is cut off from bb, but %q arrived", msg)
	case <-time.After(silenceTimeout):
	}
	must.Succeed(t, l.HealOneWay("aa", "bb"))
	must.Succeed(t, l.CutOneWay("aa", Clients))
	checkReachability(t, l, "aa to the clients", Clients+">aa")
	must.Succeed(t, l.HealOneWay("aa", Clients))
	must.Succeed(t, l.CutOneWay(Clients, "aa"))
	checkReachability(t, l, "the clients to aa", Clients+">aa")
	must.Succeed(t, l.HealOneWay(Clients, "aa"))
	checkReachability(t, l, "healed")
}

func TestCutPort(t *testing.T) {
	l := newLab(t, "aa", "bb")
	for _, h := range l.Hosts() {
		startEcho(t, h)
	}
	must.Succeed(t, l.CutPort(7000))
	checkReachability(t, l, "port 7000 cut", "aa>bb", "bb>aa") // clients still reach both
	must.Succeed(t, l.HealPort(7000))
	must.Succeed(t, l.CutPort(7001))
	checkReachability(t, l, "another port cut")
}

func TestSignalAll(t *testing.T) {
	ctx := testCtx(t)
	l := newLab(t, "aa")
	a := l.Host("aa")
	_, err := a.Run(ctx, "sh", "-c", `for i in 1 2 3; do (setsid sleep 100000 &); done; (setsid sleep 200000 &)`)
	must.Succeed(t, err)
	match := func(p Proc) bool { return len(p.Cmdline) == 2 && p.Cmdline[1] == "100000" }
	states := func() (s string) {
		procs, err := a.Processes()
		must.Succeed(t, err)
		for _, p := range procs {
			if p.NSPID != 1 && len(p.Cmdline) == 2 {
				s += p.Cmdline[1][:1] + string(p.State) + " "
			}
		}
		return s
	}
	eventually(t, "sleepers", func() error {
		if s := states(); strings.Count(s, "1S") != 3 || strings.Count(s, "2S") != 1 {
			return fmt.Errorf("states %s", s)
		}
		return nil
	})
	for _, step := range []struct {
		sig            syscall.Signal
		matched, other string
	}{{syscall.SIGSTOP, "1T", "2S"}, {syscall.SIGCONT, "1S", "2S"}, {syscall.SIGKILL, "", "2S"}} {
		n, err := a.SignalAll(match, step.sig)
		if n != 3 || err != nil {
			t.Errorf("%v: hit %d, %v", step.sig, n, err)
		}
		eventually(t, step.sig.String(), func() error {
			s := states()
			if step.matched != "" && strings.Count(s, step.matched) != 3 ||
				step.matched == "" && strings.Contains(s, "1") || strings.Count(s, step.other) != 1 {
				return fmt.Errorf("states %s", s)
			}
			return nil
		})
	}
	if n, err := a.SignalAll(func(Proc) bool { return true }, syscall.SIGKILL); n != 1 || err != nil || !a.Alive() {
		t.Errorf("all but the init: hit %d, %v; host on: %v", n, err, a.Alive())
	}
}
