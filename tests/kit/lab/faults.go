package lab

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/lab/netlab"
)

// CutOneWay drops packets in one direction until HealOneWay. Either end can be Clients.
func (l *Lab) CutOneWay(from, to string) error {
	return l.updateRules(fmt.Sprintf("cut %s to %s", from, to), []string{from, to}, func() { l.oneWay[pair{from, to}] = true })
}

// HealOneWay undoes CutOneWay, but not Cut.
func (l *Lab) HealOneWay(from, to string) error {
	return l.updateRules(fmt.Sprintf("heal %s to %s one way", from, to), []string{from, to}, func() { delete(l.oneWay, pair{from, to}) })
}

// CutPort drops TCP traffic between hosts to and from a port until HealPort. Traffic of Clients is not affected.
func (l *Lab) CutPort(port uint16) error {
	return l.updateRules(fmt.Sprintf("cut port %d", port), nil, func() { l.ports[port] = true })
}

// HealPort undoes CutPort.
func (l *Lab) HealPort(port uint16) error {
	return l.updateRules(fmt.Sprintf("heal port %d", port), nil, func() { delete(l.ports, port) })
}

// Lose randomly drops a percentage of the packets between hosts; 0 turns it off. Traffic of Clients is not affected.
func (l *Lab) Lose(percent uint32) error {
	return l.updateRules(fmt.Sprintf("lose %d%% between hosts", percent), nil, func() { l.loss = percent })
}

// dropPercent returns a rule that randomly drops a percentage of packets.
func dropPercent(percent uint32) []expr.Any {
	return []expr.Any{
		&expr.Numgen{Register: 1, Modulus: 100, Type: unix.NFT_NG_RANDOM},
		// The kernel compares in big-endian byte order.
		&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 4, Size: 4},
		&expr.Cmp{Op: expr.CmpOpLt, Register: 1, Data: binary.BigEndian.AppendUint32(nil, percent)},
		&expr.Verdict{Kind: expr.VerdictDrop},
	}
}

// oneWayDrops returns the drop rules for one-way cuts.
func oneWayDrops(cuts map[pair]bool) []dropRule {
	var rules []dropRule
	for cut := range cuts {
		switch {
		case cut[0] == Clients:
			rules = append(rules, dropRule{hook: "output", oif: netlab.PortName(cut[1])})
		case cut[1] == Clients:
			rules = append(rules, dropRule{hook: "input", iif: netlab.PortName(cut[0])})
		default:
			rules = append(rules, dropRule{hook: "forward", iif: netlab.PortName(cut[0]), oif: netlab.PortName(cut[1])})
		}
	}
	return rules
}

// dropPort returns two rules that drop TCP over IPv4 from a port and to it.
func dropPort(port uint16) [][]expr.Any {
	var rules [][]expr.Any
	for _, offset := range []uint32{0, 2} { // source port, destination port
		rules = append(rules, []expr.Any{
			&expr.Meta{Key: expr.MetaKeyPROTOCOL, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{0x08, 0x00}},
			&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{byte(port >> 8), byte(port)}},
			&expr.Verdict{Kind: expr.VerdictDrop},
		})
	}
	return rules
}

// LinkDown removes the carrier from the host's eth0 until LinkUp or the next boot.
func (h *Host) LinkDown() error {
	if err := h.lab.RunInSwitch(h.SetPortDown); err != nil {
		return fmt.Errorf("link of %s: %w", h.Name(), err)
	}
	h.lab.log.Info("link down", "host", h.Name())
	return nil
}

// LinkUp undoes LinkDown.
func (h *Host) LinkUp() error {
	err := h.lab.RunInSwitch(func() error {
		link, err := h.Port()
		if link == nil || err != nil {
			return err
		}
		if err := netlink.LinkSetUp(link); err != nil {
			return fmt.Errorf("set link up: %w", err)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("link of %s: %w", h.Name(), err)
	}
	h.lab.log.Info("link up", "host", h.Name())
	return nil
}

// InNetwork calls f on a thread in the host's network namespace. Sockets that f creates on its own goroutine stay in that
// namespace. The host must be on.
func (h *Host) InNetwork(f func() error) error {
	pid := h.PID()
	if pid == 0 {
		return h.ErrOff()
	}
	result := make(chan error, 1)
	// The thread is discarded afterwards, because restoring its namespace could fail.
	netlab.GoOnDedicatedThread(func() {
		result <- func() error {
			ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", pid))
			if err != nil {
				return fmt.Errorf("open namespace of %s: %w", h.Name(), err)
			}
			defer func() { _ = ns.Close() }()
			if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
				return fmt.Errorf("enter namespace of %s: %w", h.Name(), err)
			}
			return f()
		}()
	})
	return <-result
}

// SignalAll signals every matching process of the host except init, and returns their number. For SIGKILL and SIGSTOP it rescans
// until no matching process runs, to catch concurrent forks.
func (h *Host) SignalAll(match func(Proc) bool, sig syscall.Signal) (int, error) {
	signaled := map[int]bool{}
	deadline := time.Now().Add(freezeTimeout)
	for {
		procs, err := h.Processes()
		if err != nil {
			return len(signaled), err
		}
		rescan := false
		for _, p := range procs {
			if p.NSPID == 1 || p.State == 'Z' || !match(p) {
				continue
			}
			if signaled[p.PID] {
				rescan = rescan || sig == unix.SIGKILL || sig == unix.SIGSTOP && !isHalted(p.PID)
				continue
			}
			if err := unix.Kill(p.PID, sig); err != nil && !errors.Is(err, unix.ESRCH) {
				return len(signaled), fmt.Errorf("send %v to process %d on %s: %w", sig, p.NSPID, h.Name(), err)
			}
			signaled[p.PID] = true
			rescan = rescan || sig == unix.SIGKILL || sig == unix.SIGSTOP
		}
		if !rescan {
			return len(signaled), nil
		}
		if time.Now().After(deadline) {
			return len(signaled), fmt.Errorf("send %v on %s: processes are still running after %v", sig, h.Name(), freezeTimeout)
		}
		time.Sleep(pollInterval)
	}
}

// StallDisk simulates a hung disk by blocking writes to a volume for d. Writers keep their locks meanwhile, and cached reads
// still work. It returns after the thaw, which happens even if this process dies.
func (h *Host) StallDisk(path string, d time.Duration) error {
	if !h.hasVolume(path) {
		return fmt.Errorf("stall disk: %s on %s is not a volume: add the host with HostOptions.Volumes", path, h.Name())
	}
	dir, err := os.Open(h.Path(path))
	if err != nil {
		return fmt.Errorf("stall disk of %s: %w", h.Name(), err)
	}
	defer func() { _ = dir.Close() }()
	// A separate process thaws the disk even if this process is killed. It uses a descriptor because the path disappears when the
	// host is powered off.
	cmd := exec.CommandContext(context.Background(), "sh", "-c",
		`fsfreeze -f /proc/self/fd/3 || exit 1; sleep "$1"; fsfreeze -u /proc/self/fd/3`, "sh", fmt.Sprintf("%.3f", d.Seconds()))
	cmd.ExtraFiles = []*os.File{dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	h.lab.log.Info("disk stalls", "host", h.Name(), "path", path, "for", d)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("stall disk %s of %s: %w: %s", path, h.Name(), err, out)
	}
	return nil
}
