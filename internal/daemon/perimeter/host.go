package perimeter

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/host/firewall"
	"pgha/systemd"
)

// What the firewall has to know of the host it stands on: where sshd listens, who
// is logged in, and which members' etcd is connected.

const (
	// sshPort is where SSH is expected where nothing else is known.
	sshPort = 22
	// sshSocketUnit is the unit that listens for sshd where systemd starts it.
	sshSocketUnit = "ssh.socket"
	// sshdTimeout bounds sshd's answer about its own configuration.
	sshdTimeout = 5 * time.Second
)

// sshdPaths are where Debian has the SSH server.
var sshdPaths = []string{"/usr/sbin/sshd"}

// peersOf are the addresses of whom established connections to the ports come
// from, other than this host itself.
func peersOf(sockets []host.Socket, ports []uint16) []netip.Addr {
	var out []netip.Addr
	for _, s := range established(sockets, ports) {
		a := s.Remote.Addr()
		if !a.IsLoopback() && a != s.Local.Addr() && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return out
}

// served is a port that this host has open to others.
type served struct {
	proto string
	port  uint16
}

// servedBy are the ports at which sockets of a protocol wait for anybody.
func servedBy(proto string, sockets []host.Socket) []served {
	var out []served
	for _, s := range sockets {
		if s.Remote.Port() == 0 && !s.Local.Addr().IsLoopback() {
			out = append(out, served{proto, s.Local.Port()})
		}
	}
	return out
}

// loginsOf are the established connections to the ports, as SSH tells of its sessions.
func loginsOf(sockets []host.Socket, ports []uint16) []string {
	var out []string
	for _, s := range established(sockets, ports) {
		out = append(out, fmt.Sprintf("%s %d %s %d", s.Remote.Addr(), s.Remote.Port(), s.Local.Addr(), s.Local.Port()))
	}
	return out
}

// anyAnew says whether somebody is logged in who was not before, and whom the policy will
// let in for good.
func anyAnew(sockets []host.Socket, ports []uint16, before []string, p firewall.Policy) bool {
	return slices.ContainsFunc(established(sockets, ports), func(s host.Socket) bool {
		one := []host.Socket{s}
		ok, _ := admits(withoutLive(p), s.Remote.Addr(), s.Local.Port())
		return ok && len(peersOf(one, ports)) > 0 && !slices.Contains(before, loginsOf(one, ports)[0])
	})
}

// established are the connections to the ports that are open.
func established(sockets []host.Socket, ports []uint16) []host.Socket {
	return slices.DeleteFunc(slices.Clone(sockets), func(s host.Socket) bool {
		return s.State != host.SocketEstablished || !slices.Contains(ports, s.Local.Port())
	})
}

// sshSeen is what a look at this host says of its SSH server.
type sshSeen struct {
	ports []uint16
	found bool  // there is one
	err   error // why there may be ports that were not seen
}

// sshdSettings has sshd print its settings. It refuses where sshd_config has "Match
// LocalPort", unless it is told a port.
var sshdSettings = []string{"-T", "-C", "lport=22"}

// lookForSSH looks where this host's sshd listens, or would: as its configuration
// says, as the socket unit that starts it does, and as its sockets show. Those of a
// process can be read by a daemon without a sandbox alone.
func lookForSSH(ctx context.Context, sockets []host.Socket) sshSeen {
	var seen sshSeen
	ctx, cancel := context.WithTimeout(ctx, sshdTimeout)
	defer cancel()
	// Without systemd there is no such unit, and without an answer we know of none.
	activated, _ := systemd.SocketPorts(ctx, sshSocketUnit)
	seen.ports, seen.found = activated, len(activated) > 0
	for _, path := range sshdPaths {
		if _, err := os.Stat(path); err != nil {
			continue
		}
		seen.found = true
		out, err := exec.CommandContext(ctx, path, sshdSettings...).Output()
		if err == nil {
			seen.ports = append(seen.ports, parseSSHDPorts(out)...)
			continue
		}
		if len(activated) > 0 {
			continue // the unit's ports are those that hold
		}
		seen.err = fmt.Errorf("%s %s: %w", path, strings.Join(sshdSettings, " "), err)
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			line, _, _ := strings.Cut(strings.TrimSpace(string(exit.Stderr)), "\n")
			seen.err = fmt.Errorf("%w: %s", seen.err, strings.TrimSpace(line))
		}
	}
	inodes := socketsOf("sshd", sshdPaths)
	for _, s := range sockets {
		// On loopback it listens for what a session forwards.
		if s.State == host.SocketListening && inodes[s.Inode] && !s.Local.Addr().IsLoopback() {
			seen.ports, seen.found = append(seen.ports, s.Local.Port()), true
		}
	}
	return seen
}

// sshPortsNow decides which ports are SSH's. A look that may have missed some takes
// none of those away that are known from before, and the usual port is taken only
// where nothing else is known. pgha's own ports never are SSH's. err says that what
// stands is not sure.
func sshPortsNow(seen sshSeen, known, ours []uint16, sockets []host.Socket) (ports []uint16, err error) {
	isOurs := func(port uint16) bool { return slices.Contains(ours, port) }
	ports = slices.DeleteFunc(slices.Clone(seen.ports), isOurs)
	known = slices.DeleteFunc(slices.Clone(known), isOurs)
	if seen.err == nil && len(ports) > 0 {
		known = stillListening(known, sockets)
	}
	ports = append(ports, known...)
	if len(ports) == 0 {
		ports = []uint16{sshPort}
	}
	slices.Sort(ports)
	ports = slices.Compact(ports)
	if seen.err != nil {
		err = fmt.Errorf("cannot read sshd's ports: %w; keeping %s", seen.err, portsText(ports))
	}
	return ports, err
}

// stillListening are those of the ports on which somebody listens: between a change
// of its configuration and its reload sshd has ports that the configuration does not
// name.
func stillListening(ports []uint16, sockets []host.Socket) []uint16 {
	return slices.DeleteFunc(slices.Clone(ports), func(port uint16) bool {
		return !slices.ContainsFunc(sockets, func(s host.Socket) bool { return s.State == host.SocketListening && s.Local.Port() == port })
	})
}

// parseSSHDPorts reads the ports in what sshd -T prints. The lines "port" are those
// of addresses without one; an address that has its own stands in "listenaddress".
func parseSSHDPorts(out []byte) []uint16 {
	var ports []uint16
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch key {
		case "port":
		case "listenaddress":
			port, ok := afterLast(value, ":")
			if !ok {
				continue
			}
			value = port
		default:
			continue
		}
		if n, err := strconv.ParseUint(value, 10, 16); err == nil && n > 0 {
			ports = append(ports, uint16(n))
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// afterLast is what stands behind the last sep of s.
func afterLast(s, sep string) (string, bool) {
	i := strings.LastIndex(s, sep)
	if i < 0 {
		return "", false
	}
	return s[i+len(sep):], true
}

// socketsOf are the inodes of the sockets of root's processes whose program is one
// of paths, or that are called name where the program cannot be read.
func socketsOf(name string, paths []string) map[uint64]bool {
	out := map[uint64]bool{}
	for _, pid := range host.Processes() {
		dir := fmt.Sprintf("/proc/%d", pid)
		data, err := os.ReadFile(dir + "/comm")
		// Newer servers run a session in a process called sshd-session.
		if first, _, _ := strings.Cut(strings.TrimSpace(string(data)), "-"); err != nil || first != name {
			continue
		}
		// Anybody can give his process a name.
		if info, err := os.Stat(dir); err != nil || !ownedByRoot(info) {
			continue
		}
		exe, err := os.Readlink(dir + "/exe")
		// A program that was replaced since, as by an update, has this behind its path.
		if err == nil && !slices.Contains(paths, strings.TrimSuffix(exe, " (deleted)")) {
			continue
		}
		for _, inode := range host.SocketInodes(pid) {
			out[inode] = true
		}
	}
	return out
}

func ownedByRoot(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Uid == 0
}

// sshClient reads the client's address and the server's port out of an SSH session.
func sshClient(session string) (client netip.Addr, port uint16, ok bool) {
	f := strings.Fields(session)
	if len(f) != 4 {
		return netip.Addr{}, 0, false
	}
	a, err := netip.ParseAddr(f[0])
	n, errPort := strconv.ParseUint(f[3], 10, 16)
	if err != nil || errPort != nil {
		return netip.Addr{}, 0, false
	}
	return a.Unmap().WithZone(""), uint16(n), true
}
