package host

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/base/remedy"
)

const cgroupRoot = "/sys/fs/cgroup"

// Listener is the program that listens on a TCP port.
type Listener struct {
	Port    uint16
	Process string
	PID     int    // 0 if unknown
	Unit    string // its system service, or ""
}

// FindListener is [PortOwner] with the listener's service. It also works in the daemon's sandbox, which hides the sockets of other
// processes but not the control group of a socket.
func FindListener(port uint16) (l Listener, found bool) {
	process, pid, found, _ := PortOwner(port) // an error finds no listener
	if !found {
		return l, false
	}
	l = Listener{Port: port, Process: process, PID: pid}
	group := findCgroup(listenerCgroupID(port))
	l.Unit = systemService(group)
	if pid == 0 && group != "" {
		l.nameSoleProcess(group)
	}
	return l, true
}

// systemService returns the system service of a control group, or "". A user can name the groups below user@UID.service freely.
func systemService(group string) string {
	if strings.Contains(group, "/user@") || !strings.Contains(group, "/system.slice/") || !strings.HasSuffix(group, ".service") {
		return ""
	}
	return filepath.Base(group)
}

func (l *Listener) nameSoleProcess(group string) {
	list, _ := os.ReadFile(filepath.Join(group, "cgroup.procs")) // the listener then stays unknown
	pid, err := strconv.Atoi(strings.TrimSpace(string(list)))
	if err != nil {
		return
	}
	if comm, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); err == nil {
		l.Process, l.PID = strings.TrimSpace(string(comm)), pid
	}
}

// IsPgha reports whether the listener belongs to pgha's own service.
func (l Listener) IsPgha() bool { return l.Unit == "pgha.service" }

// String names the process and its service, as far as they are known.
func (l Listener) String() string {
	switch {
	case l.PID != 0 && l.Unit != "":
		return fmt.Sprintf("%s (pid %d) of %s", l.Process, l.PID, l.Unit)
	case l.PID != 0:
		return fmt.Sprintf("%s (pid %d)", l.Process, l.PID)
	case l.Unit != "":
		return l.Unit
	}
	return l.Process
}

// launcherUnits start the programs of others, and must not be stopped for one of them.
var launcherUnits = []string{"pgha.service", "ssh.service", "cron.service", "atd.service", "docker.service", "containerd.service"}

// StopCommand returns a command that frees the port, also after a reboot if the listener is a service. It returns "" for a socket
// that systemd itself holds.
func (l Listener) StopCommand() string {
	switch {
	case l.PID == 1:
		return ""
	case strings.HasPrefix(l.Unit, "postgresql@"): // a generator starts it, even if it is disabled
		return "systemctl mask --now " + remedy.Quote(l.Unit)
	case l.Unit != "" && !slices.Contains(launcherUnits, l.Unit):
		return "systemctl disable --now " + remedy.Quote(l.Unit)
	case l.PID != 0:
		return fmt.Sprintf("kill %d", l.PID)
	}
	return fmt.Sprintf(`kill $(ss -Hltnp sport = %d | grep -oP 'pid=\K\d\d+')`, l.Port)
}

// listenerCgroupID returns the ID of the control group that opened a listening socket, or 0. sock_diag(7) describes the messages.
func listenerCgroupID(port uint16) uint64 {
	const requestSize, answerSize, attributeCgroupID = 56, 72, 21
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, nil)
	if err != nil {
		return 0
	}
	defer func() { _ = conn.Close() }()
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		request := make([]byte, requestSize)
		request[0], request[1] = family, unix.IPPROTO_TCP
		binary.NativeEndian.PutUint32(request[4:], 1<<SocketListening)
		header := netlink.Header{Type: unix.SOCK_DIAG_BY_FAMILY, Flags: netlink.Request | netlink.Dump}
		answers, _ := conn.Execute(netlink.Message{Header: header, Data: request}) // the kernel may lack this family
		for _, a := range answers {
			if len(a.Data) < answerSize || binary.BigEndian.Uint16(a.Data[4:]) != port {
				continue
			}
			attributes, err := netlink.NewAttributeDecoder(a.Data[answerSize:])
			for err == nil && attributes.Next() {
				if attributes.Type() == attributeCgroupID {
					return attributes.Uint64()
				}
			}
		}
	}
	return 0
}

// findCgroup returns the directory of a control group, whose ID is its inode number, or "".
func findCgroup(id uint64) (dir string) {
	_ = filepath.WalkDir(cgroupRoot, func(path string, entry fs.DirEntry, err error) error {
		var st syscall.Stat_t
		if err == nil && entry.IsDir() && syscall.Stat(path, &st) == nil && st.Ino == id {
			dir = path
			return fs.SkipAll
		}
		return nil // a group may end during the walk
	})
	return dir
}
