package host

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Socket states, as the kernel numbers them.
const (
	SocketEstablished = 0x01
	SocketListening   = 0x0A
)

// Socket is a TCP or UDP socket. An unconnected socket has no Remote port.
type Socket struct {
	Local, Remote netip.AddrPort // IPv4 addresses are unmapped
	State         int
	Inode         uint64
}

// Sockets returns the TCP sockets of this host, of both families.
func Sockets() ([]Socket, error) { return readSockets("tcp") }

// UDPSockets returns the UDP sockets of this host, of both families.
func UDPSockets() ([]Socket, error) { return readSockets("udp") }

func readSockets(table string) ([]Socket, error) {
	var out []Socket
	// The calling thread's own view: a process's threads may be in different
	// network namespaces.
	for _, family := range []string{"", "6"} {
		data, err := os.ReadFile("/proc/thread-self/net/" + table + family)
		if errors.Is(err, fs.ErrNotExist) && family == "6" {
			continue // a kernel without IPv6
		}
		if err != nil {
			return nil, fmt.Errorf("read %s sockets: %w", strings.ToUpper(table), err)
		}
		out = append(out, ParseSockets(data)...)
	}
	return out, nil
}

// ParseSockets parses a /proc/net socket table and skips other lines.
func ParseSockets(table []byte) []Socket {
	var out []Socket
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if len(f) < 10 {
			continue
		}
		local, okLocal := parseSocketAddr(f[1])
		remote, okRemote := parseSocketAddr(f[2])
		state, err := strconv.ParseInt(f[3], 16, 0)
		inode, errInode := strconv.ParseUint(f[9], 10, 64)
		if okLocal && okRemote && err == nil && errInode == nil {
			out = append(out, Socket{Local: local, Remote: remote, State: int(state), Inode: inode})
		}
	}
	return out
}

// parseSocketAddr parses an address and port such as "0100007F:0016". The address words are in host byte order, which is
// little-endian on all supported platforms.
func parseSocketAddr(s string) (netip.AddrPort, bool) {
	host, port, ok := strings.Cut(s, ":")
	b, err := hex.DecodeString(host)
	n, errPort := strconv.ParseUint(port, 16, 16)
	if !ok || err != nil || errPort != nil || len(b)%4 != 0 {
		return netip.AddrPort{}, false
	}
	for word := range slices.Chunk(b, 4) {
		slices.Reverse(word)
	}
	a, ok := netip.AddrFromSlice(b)
	return netip.AddrPortFrom(a.Unmap(), uint16(n)), ok
}

// SocketInodes returns the inodes of a process's sockets, or nil if it has exited or is inaccessible.
func SocketInodes(pid int) []uint64 {
	var out []uint64
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	for _, e := range entries {
		target, err := os.Readlink(filepath.Join(dir, e.Name()))
		text, ok := strings.CutPrefix(target, "socket:[")
		if err != nil || !ok {
			continue
		}
		if inode, err := strconv.ParseUint(strings.TrimSuffix(text, "]"), 10, 64); err == nil {
			out = append(out, inode)
		}
	}
	return out
}

// Processes returns all PIDs in ascending order.
func Processes() []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var out []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			out = append(out, pid)
		}
	}
	slices.Sort(out)
	return out
}

// PortOwner returns the process that listens on a TCP port at any address, or the lowest PID if several do. found reports whether
// the port is in use. If the owner is invisible, because it is in another container or the caller is not root, proc is "an
// unknown process" and pid is 0.
func PortOwner(port uint16) (proc string, pid int, found bool, err error) {
	sockets, err := Sockets()
	if err != nil {
		return "", 0, false, err
	}
	sockets = slices.DeleteFunc(sockets, func(s Socket) bool { return s.State != SocketListening || s.Local.Port() != port })
	if len(sockets) == 0 {
		return "", 0, false, nil
	}
	for _, pid := range Processes() {
		inodes := SocketInodes(pid)
		if !slices.ContainsFunc(sockets, func(s Socket) bool { return slices.Contains(inodes, s.Inode) }) {
			continue
		}
		comm, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		if err != nil {
			continue // it has just exited
		}
		return strings.TrimSpace(string(comm)), pid, true, nil
	}
	return "an unknown process", 0, true, nil
}
