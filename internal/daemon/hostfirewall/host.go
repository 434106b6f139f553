package hostfirewall

import (
	"context"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/base/run"
	"pgha/internal/host/firewall"
	"pgha/systemd"
)

// This file inspects the host: sshd's ports, open SSH sessions and connected etcd peers.

const (
	defaultSSHPort = 22
	// sshSocketUnit listens for sshd on hosts that use socket activation.
	sshSocketUnit = "ssh.socket"
	// sshdTimeout bounds the query of sshd's configuration.
	sshdTimeout = 5 * time.Second
)

// sshdPaths are the locations of the SSH server on Debian.
var sshdPaths = []string{"/usr/sbin/sshd"}

// remoteAddrs returns the sources of established connections to ports, except this host.
func remoteAddrs(sockets []host.Socket, ports []uint16) []netip.Addr {
	var out []netip.Addr
	for _, s := range establishedConns(sockets, ports) {
		a := s.Remote.Addr()
		if !a.IsLoopback() && a != s.Local.Addr() && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return out
}

// listeningPort is a port on which this host serves other hosts.
type listeningPort struct {
	proto string
	port  uint16
}

// listeningPorts returns the ports of the unconnected, non-loopback sockets.
func listeningPorts(proto string, sockets []host.Socket) []listeningPort {
	var out []listeningPort
	for _, s := range sockets {
		if s.Remote.Port() == 0 && !s.Local.Addr().IsLoopback() {
			out = append(out, listeningPort{proto, s.Local.Port()})
		}
	}
	return out
}

// sshSessions returns the established connections to ports in SSH_CONNECTION format.
func sshSessions(sockets []host.Socket, ports []uint16) []string {
	var out []string
	for _, s := range establishedConns(sockets, ports) {
		out = append(out, fmt.Sprintf("%s %d %s %d", s.Remote.Addr(), s.Remote.Port(), s.Local.Addr(), s.Local.Port()))
	}
	return out
}

// hasNewLogin reports whether there is a session that is not in before, from a source that p allows permanently.
func hasNewLogin(sockets []host.Socket, ports []uint16, before []string, p firewall.Policy) bool {
	return slices.ContainsFunc(establishedConns(sockets, ports), func(s host.Socket) bool {
		conn := []host.Socket{s}
		ok, _ := allowsTCP(withoutSSHGrace(p), s.Remote.Addr(), s.Local.Port())
		return ok && len(remoteAddrs(conn, ports)) > 0 && !slices.Contains(before, sshSessions(conn, ports)[0])
	})
}

func establishedConns(sockets []host.Socket, ports []uint16) []host.Socket {
	return slices.DeleteFunc(slices.Clone(sockets), func(s host.Socket) bool {
		return s.State != host.SocketEstablished || !slices.Contains(ports, s.Local.Port())
	})
}

// sshDetection is the result of detectSSH.
type sshDetection struct {
	ports []uint16
	found bool  // the host has an sshd
	err   error // why ports may be incomplete
}

// sshdDumpArgs make sshd print its settings. Without a port, it fails if sshd_config has "Match LocalPort".
var sshdDumpArgs = []string{"-T", "-C", "lport=22"}

// detectSSH finds the ports on which sshd listens or would listen, from its configuration, its socket unit and its open sockets.
// Only a daemon without a sandbox can read the sockets of another process.
func detectSSH(ctx context.Context, sockets []host.Socket) sshDetection {
	var detected sshDetection
	ctx, cancel := context.WithTimeout(ctx, sshdTimeout)
	defer cancel()
	// Treat an error, such as on a host without systemd, as no socket unit.
	activated, _ := systemd.SocketPorts(ctx, sshSocketUnit)
	detected.ports, detected.found = activated, len(activated) > 0
	for _, path := range sshdPaths {
		if _, err := os.Stat(path); err != nil {
			continue
		}
		detected.found = true
		out, err := run.Output(ctx, path, sshdDumpArgs...)
		if err == nil {
			detected.ports = append(detected.ports, parseSSHDPorts([]byte(out))...)
			continue
		}
		if len(activated) == 0 { // the unit's ports take precedence
			detected.err = err
		}
	}
	inodes := socketInodes("sshd", sshdPaths)
	for _, s := range sockets {
		// Loopback listeners are forwarded ports.
		if s.State == host.SocketListening && inodes[s.Inode] && !s.Local.Addr().IsLoopback() {
			detected.ports, detected.found = append(detected.ports, s.Local.Port()), true
		}
	}
	return detected
}

// decideSSHPorts returns the ports to treat as SSH. An incomplete detection removes no known port, and the default port is used
// only if no other is known. pgha's own ports are never included. An error means that the result is uncertain.
func decideSSHPorts(detected sshDetection, known, pghaPorts []uint16, sockets []host.Socket) (ports []uint16, err error) {
	isPghaPort := func(port uint16) bool { return slices.Contains(pghaPorts, port) }
	ports = slices.DeleteFunc(slices.Clone(detected.ports), isPghaPort)
	known = slices.DeleteFunc(slices.Clone(known), isPghaPort)
	if detected.err == nil && len(ports) > 0 {
		known = stillListening(known, sockets)
	}
	ports = append(ports, known...)
	if len(ports) == 0 {
		ports = []uint16{defaultSSHPort}
	}
	slices.Sort(ports)
	ports = slices.Compact(ports)
	if detected.err != nil {
		err = fmt.Errorf("cannot read sshd's ports: %w; keeping %s", detected.err, formatPorts(ports))
	}
	return ports, err
}

// stillListening returns the ports that have a listener. Between a configuration change and its reload, sshd listens on ports
// that the configuration no longer names.
func stillListening(ports []uint16, sockets []host.Socket) []uint16 {
	return slices.DeleteFunc(slices.Clone(ports), func(port uint16) bool {
		return !slices.ContainsFunc(sockets, func(s host.Socket) bool { return s.State == host.SocketListening && s.Local.Port() == port })
	})
}

// parseSSHDPorts returns the ports in the output of sshd -T. "port" lines apply to addresses without a port; "listenaddress"
// lines carry their own.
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

// afterLast returns the part of s after the last sep.
func afterLast(s, sep string) (string, bool) {
	i := strings.LastIndex(s, sep)
	if i < 0 {
		return "", false
	}
	return s[i+len(sep):], true
}

// socketInodes returns the socket inodes of root's processes that are called name and whose executable, if readable, is one of paths.
func socketInodes(name string, paths []string) map[uint64]bool {
	out := map[uint64]bool{}
	for _, pid := range host.Processes() {
		dir := fmt.Sprintf("/proc/%d", pid)
		data, err := os.ReadFile(dir + "/comm")
		// Newer servers run a session in a process called sshd-session.
		if first, _, _ := strings.Cut(strings.TrimSpace(string(data)), "-"); err != nil || first != name {
			continue
		}
		// Any user can choose a process name.
		if info, err := os.Stat(dir); err != nil || !ownedByRoot(info) {
			continue
		}
		exe, err := os.Readlink(dir + "/exe")
		// An executable that was replaced, such as by an update, has this suffix.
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

// parseSSHConnection returns the client address and server port of an SSH_CONNECTION value.
func parseSSHConnection(session string) (client netip.Addr, port uint16, ok bool) {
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
