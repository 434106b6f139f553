//go:build full

package lab

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestLinkDown(t *testing.T) {
	l := newLab(t, "aa", "bb")
	for _, h := range l.Hosts() {
		startEcho(t, h)
	}
	a := l.Host("aa")
	hasCarrier := func() (up bool) {
		must.Succeed(t, a.InNetwork(func() error {
			link, err := netlink.LinkByName("eth0")
			if err == nil {
				up = link.Attrs().OperState == netlink.OperUp
			}
			return err
		}))
		return up
	}
	must.Succeed(t, a.LinkDown())
	wait.Until(t, "aa's eth0 to have no carrier", func() bool { return !hasCarrier() })
	checkReachability(t, l, "down", Clients+">aa", "aa>bb", "bb>aa")
	must.Succeed(t, a.LinkUp())
	checkReachability(t, l, "up again")
	wait.Until(t, "aa's eth0 to have a carrier", hasCarrier)
	must.Succeed(t, a.PowerOff())
	must.Succeed(t, a.LinkUp()) // no-op without a link
	if err := a.InNetwork(func() error { return nil }); err == nil {
		t.Error("entered the network of a host that is off")
	}
}

func TestVolumes(t *testing.T) {
	ctx := testCtx(t)
	l := newLab(t)
	a, err := l.AddHost(ctx, "aa", HostOptions{Volumes: []Volume{
		{Path: "/var/lib/pgha/one", Bytes: 32 << 20}, {Path: "/var/lib/pgha/two", Bytes: 32 << 20},
	}})
	must.Succeed(t, err)
	write := func(ctx context.Context, path string) error {
		_, err := a.Run(ctx, "dd", "if=/etc/passwd", "of="+path, "conv=fsync")
		return err
	}
	must.Succeed(t, write(ctx, "/var/lib/pgha/one/file"))
	undo, err := a.FillDisk("/var/lib/pgha/one")
	must.Succeed(t, err)
	if err := write(ctx, "/var/lib/pgha/one/more"); err == nil || !strings.Contains(err.Error(), "No space left") {
		t.Errorf("writing to a full disk gives %v", err)
	}
	must.Succeed(t, write(ctx, "/var/lib/pgha/two/more"))
	must.Succeed(t, undo())
	must.Succeed(t, write(ctx, "/var/lib/pgha/one/more"))

	stalled := make(chan error, 1)
	startedAt := time.Now()
	const stall = 2 * time.Second
	go func() { stalled <- a.StallDisk("/var/lib/pgha/two", stall) }()
	for slowest := time.Duration(0); slowest < stall/2; { // until a write has blocked
		at := time.Now()
		must.Succeed(t, write(ctx, "/var/lib/pgha/two/more"))
		slowest = max(slowest, time.Since(at))
		if time.Since(startedAt) > waitTimeout {
			t.Fatal("no write was held up by a stalled disk")
		}
	}
	must.Succeed(t, <-stalled)
	must.Succeed(t, a.PowerOff())
	must.Succeed(t, a.PowerOn(ctx))
	if _, err := a.Run(ctx, "cmp", "/etc/passwd", "/var/lib/pgha/one/file"); err != nil {
		t.Errorf("after a power cycle: %v", err)
	}
	if _, err := a.FillDisk("/var/log/pgha"); err == nil {
		t.Error("filled the machine's disk")
	}
	if err := a.StallDisk("/var/lib/pgha", time.Second); err == nil {
		t.Error("stalled the machine's disk")
	}
	if _, err := l.AddHost(ctx, "bb", HostOptions{Volumes: []Volume{{Path: "/var/lib/../tmp", Bytes: 1 << 20}}}); err == nil {
		t.Error("mounted a volume outside of the host's disk")
	}
}

func TestRemoteSite(t *testing.T) {
	l := newLab(t, "aa", "bb", "cc")
	must.Succeed(t, l.Cut("aa", "bb"))
	must.Succeed(t, l.SetRemote(time.Millisecond, "bb", "cc"))
	must.Succeed(t, l.Host("cc").PowerOff())
	must.Succeed(t, l.Host("cc").PowerOn(testCtx(t)))
	for _, h := range l.Hosts() {
		startEcho(t, h)
	}
	must.Succeed(t, l.Cut(Clients, "cc"))
	checkReachability(t, l, "cut", Clients+">cc", "aa>bb", "bb>aa")
	must.Succeed(t, l.Heal("aa", "bb"))
	must.Succeed(t, l.Heal(Clients, "cc"))
	must.Succeed(t, l.Isolate("bb"))
	checkReachability(t, l, "isolated", Clients+">bb", "aa>bb", "bb>aa", "bb>cc", "cc>bb")

	const rtt = 300 * time.Millisecond
	must.Succeed(t, l.SetRemote(rtt))
	start := time.Now()
	_, err := l.Host("aa").Dial(testCtx(t), "tcp", "cc:1")
	if took := time.Since(start); !errors.Is(err, syscall.ECONNREFUSED) || took < rtt {
		t.Errorf("a closed port of the remote site gives %v after %s", err, took)
	}
}
