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

// The states of a socket that pgha asks for, as the kernel writes them.
const (
	SocketEstablished = 0x01
	SocketListens     = 0x0A
)

// Socket is one of TCP or UDP. Who waits for anybody has no Remote port.
type Socket struct {
	Local, Remote netip.AddrPort // IPv4 in its own form
	State         int
	Inode         uint64
}

// Sockets returns the TCP sockets of this host, of both families.
func Sockets() ([]Socket, error) { return socketsIn("tcp") }

// UDPSockets returns the UDP sockets of this host, of both families.
func UDPSockets() ([]Socket, error) { return socketsIn("udp") }

func socketsIn(table string) ([]Socket, error) {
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

// ParseSockets reads a table of the kernel's; lines that are none are left out.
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

// parseSocketAddr reads "0100007F:0016": words of the address in the byte order of
// the machine, which is little-endian wherever pgha runs, and the port.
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

// SocketsOf are the inodes of a process's sockets; none where it has ended or is
// not ours to look at.
func SocketsOf(pid int) []uint64 {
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

// Processes are the ids of all processes, the lowest first.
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

// PortOwner tells which process listens on the TCP port, on whatever address.
// found says that the port is taken; proc is "an unknown process" and pid 0
// where the owner cannot be seen, because it lives in another container or this
// process is not root. Of several processes that share the socket it is the one
// with the lowest pid.
func PortOwner(port uint16) (proc string, pid int, found bool, err error) {
	sockets, err := Sockets()
	if err != nil {
		return "", 0, false, err
	}
	sockets = slices.DeleteFunc(sockets, func(s Socket) bool { return s.State != SocketListens || s.Local.Port() != port })
	if len(sockets) == 0 {
		return "", 0, false, nil
	}
	for _, pid := range Processes() {
		inodes := SocketsOf(pid)
		if !slices.ContainsFunc(sockets, func(s Socket) bool { return slices.Contains(inodes, s.Inode) }) {
			continue
		}
		comm, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		if err != nil {
			continue // it has just ended
		}
		return strings.TrimSpace(string(comm)), pid, true, nil
	}
	return "an unknown process", 0, true, nil
}
