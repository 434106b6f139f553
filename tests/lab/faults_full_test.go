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

	"pgha/tests/wait"
)

func TestLinkDown(t *testing.T) {
	l := newLab(t, "aa", "bb")
	for _, h := range l.Hosts() {
		startEcho(t, h)
	}
	a := l.Host("aa")
	hasCarrier := func() (up bool) {
		must(t, a.InNetwork(func() error {
			link, err := netlink.LinkByName("eth0")
			if err == nil {
				up = link.Attrs().OperState == netlink.OperUp
			}
			return err
		}))
		return up
	}
	must(t, a.LinkDown())
	wait.Until(t, "aa's eth0 to have no carrier", func() bool { return !hasCarrier() })
	checkReachability(t, l, "down", Clients+">aa", "aa>bb", "bb>aa")
	must(t, a.LinkUp())
	checkReachability(t, l, "up again")
	wait.Until(t, "aa's eth0 to have a carrier", hasCarrier)
	must(t, a.PowerOff())
	must(t, a.LinkUp()) // no-op without a link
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
	must(t, err)
	write := func(ctx context.Context, path string) error {
		_, err := a.Run(ctx, "dd", "if=/etc/passwd", "of="+path, "conv=fsync")
		return err
	}
	must(t, write(ctx, "/var/lib/pgha/one/file"))
	undo, err := a.FillDisk("/var/lib/pgha/one")
	must(t, err)
	if err := write(ctx, "/var/lib/pgha/one/more"); err == nil || !strings.Contains(err.Error(), "No space left") {
		t.Errorf("writing to a full disk gives %v", err)
	}
	must(t, write(ctx, "/var/lib/pgha/two/more"))
	must(t, undo())
	must(t, write(ctx, "/var/lib/pgha/one/more"))

	stalled := make(chan error, 1)
	startedAt := time.Now()
	const stall = 2 * time.Second
	go func() { stalled <- a.StallDisk("/var/lib/pgha/two", stall) }()
	for slowest := time.Duration(0); slowest < stall/2; { // until a write has blocked
		at := time.Now()
		must(t, write(ctx, "/var/lib/pgha/two/more"))
		slowest = max(slowest, time.Since(at))
		if time.Since(startedAt) > waitTimeout {
			t.Fatal("no write was held up by a stalled disk")
		}
	}
	must(t, <-stalled)
	must(t, a.PowerOff())
	must(t, a.PowerOn(ctx))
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
	must(t, l.Cut("aa", "bb"))
	must(t, l.SetRemote(time.Millisecond, "bb", "cc"))
	must(t, l.Host("cc").PowerOff())
	must(t, l.Host("cc").PowerOn(testCtx(t)))
	for _, h := range l.Hosts() {
		startEcho(t, h)
	}
	must(t, l.Cut(Clients, "cc"))
	checkReachability(t, l, "cut", Clients+">cc", "aa>bb", "bb>aa")
	must(t, l.Heal("aa", "bb"))
	must(t, l.Heal(Clients, "cc"))
	must(t, l.Isolate("bb"))
	checkReachability(t, l, "isolated", Clients+">bb", "aa>bb", "bb>aa", "bb>cc", "cc>bb")

	const rtt = 300 * time.Millisecond
	must(t, l.SetRemote(rtt))
	start := time.Now()
	_, err := l.Host("aa").Dial(testCtx(t), "tcp", "cc:1")
	if took := time.Since(start); !errors.Is(err, syscall.ECONNREFUSED) || took < rtt {
		t.Errorf("a closed port of the remote site gives %v after %s", err, took)
	}
}
