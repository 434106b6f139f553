package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/lab/netlab"
)

// remoteBridge is the switch of the remote site.
const remoteBridge = "br1"

// siteLink connects the two bridges through TAP devices and delays frames in this process, because many kernels lack netem.
type siteLink struct {
	taps  []*os.File   // guarded by Lab.mu
	delay atomic.Int64 // one way, in nanoseconds
}

// SetRemote moves hosts to the lab's only remote site for good, and sets the round-trip time between that site and everything else,
// including Clients. Without hosts it changes only the time. Between the sites, Lose applies twice, and Lose and CutPort affect Clients.
func (l *Lab) SetRemote(rtt time.Duration, hosts ...string) error {
	l.link.delay.Store(int64(rtt / 2))
	for _, name := range hosts {
		h := l.Host(name)
		if h == nil {
			return fmt.Errorf("move to the remote site: no host %q", name)
		}
		l.mu.Lock()
		err := l.RunInSwitch(h.moveToRemoteSite)
		l.mu.Unlock()
		if err != nil {
			return fmt.Errorf("move %s to the remote site: %w", name, err)
		}
	}
	l.log.Info("remote site changed", "rtt", rtt, "added", hosts)
	return nil
}

// Remote reports whether SetRemote has moved the host.
func (h *Host) Remote() bool { return h.remote.Load() }

func (h *Host) moveToRemoteSite() error {
	if h.lab.link.taps == nil {
		if err := errors.Join(h.lab.link.open(), h.lab.applyCuts()); err != nil {
			return err
		}
	}
	h.remote.Store(true)
	h.SetBridge(remoteBridge)
	if port, err := h.Port(); port == nil || err != nil {
		return err
	}
	return netlink.LinkSetMaster(linkNamed(netlab.PortName(h.Name())), linkNamed(remoteBridge))
}

func linkNamed(name string) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name}}
}

// open runs on the lab's thread.
func (s *siteLink) open() error {
	br := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: remoteBridge}}
	if err := errors.Join(netlink.LinkAdd(br), netlink.LinkSetUp(br)); err != nil {
		return fmt.Errorf("add bridge: %w", err)
	}
	for _, master := range []string{netlab.Bridge, remoteBridge} {
		tap := &netlink.Tuntap{
			LinkAttrs: netlink.LinkAttrs{Name: "tap-" + master}, Mode: netlink.TUNTAP_MODE_TAP,
			Flags: netlink.TUNTAP_NO_PI | netlink.TUNTAP_VNET_HDR, Queues: 1, NonPersist: true,
		}
		if err := netlink.LinkAdd(tap); err != nil {
			return fmt.Errorf("add TAP device: %w", err)
		}
		s.taps = append(s.taps, tap.Fds[0])
		// With segmentation offload, a bulk transfer costs one read and one write for up to 64 kB.
		offload := unix.IoctlSetInt(int(tap.Fds[0].Fd()), unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4|unix.TUN_F_TSO6)
		if err := errors.Join(offload, netlink.LinkSetMaster(tap, linkNamed(master)), netlink.LinkSetUp(tap)); err != nil {
			return fmt.Errorf("set up TAP device: %w", err)
		}
	}
	go s.forward(s.taps[0], s.taps[1])
	go s.forward(s.taps[1], s.taps[0])
	return nil
}

// forward copies frames in order until from is closed.
func (s *siteLink) forward(from, to *os.File) {
	type frame struct {
		data []byte
		due  time.Time
	}
	queue := make(chan frame, 1<<14)
	defer close(queue)
	go func() {
		for f := range queue {
			time.Sleep(time.Until(f.due))
			_, _ = to.Write(f.data) // a network may lose frames
		}
	}()
	buf := make([]byte, 1<<17)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		queue <- frame{bytes.Clone(buf[:n]), time.Now().Add(time.Duration(s.delay.Load()))}
	}
}

// dropBetweenSites restates d for frames that have crossed the link, whose sender only the MAC address identifies.
func (l *Lab) dropBetweenSites(d dropRule) (hook string, exprs []expr.Any) {
	hook, sender := "forward", netlab.ClientMAC()
	if i := slices.IndexFunc(l.hosts, func(h *Host) bool { return netlab.PortName(h.Name()) == d.iif }); i >= 0 {
		hook, sender = d.hook, l.hosts[i].MAC()
	}
	return hook, append(matchName(expr.MetaKeyOIFNAME, d.oif),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseLLHeader, Offset: 6, Len: 6},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: sender},
		&expr.Verdict{Kind: expr.VerdictDrop})
}
