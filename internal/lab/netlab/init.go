package netlab

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// initEnv is set only in the environment of a host's init.
const initEnv = "PGHA_LAB_INIT"

const initName = "pgha-lab-init"

// readyReply is init's output once the host is usable. Any other output is an error message.
const readyReply = "ready"

// hostSpec is sent to init's standard input once the network link exists. The pipe then stays open for the lifetime of the owner process.
type hostSpec struct {
	Name      string
	Dir       string // the host's disk
	HostsFile string
	Index     int
	Subnet    netip.Prefix
}

// hostMounts are the directories on a host's disk and where the host sees them.
var hostMounts = []struct{ disk, point string }{
	{"etc", "/etc/pgha"},
	{"lib", "/var/lib/pgha"},
	{"log", "/var/log/pgha"},
}

func mountPoints() []string {
	var points []string
	for _, m := range hostMounts {
		points = append(points, m.point)
	}
	return points
}

// RunIfInit runs a host's init and never returns if this process was re-executed as a host's PID 1; otherwise it does nothing.
// Programs that create labs must call it at the start of main or TestMain.
func RunIfInit() {
	if os.Getenv(initEnv) == "" {
		return
	}
	// There is no main to return to.
	os.Exit(initMain(os.Stdin, os.Stdout))
}

func initMain(in io.Reader, out io.WriteCloser) int {
	// "kill 1" in a shell must not power off the host.
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGPIPE,
		syscall.SIGUSR1, syscall.SIGUSR2)
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)

	var s hostSpec
	err := json.NewDecoder(in).Decode(&s)
	if err == nil {
		err = setUpHost(s)
	}
	reply := readyReply
	if err != nil {
		reply = err.Error()
	}
	if _, werr := io.WriteString(out, reply); err != nil || werr != nil || out.Close() != nil {
		return 1
	}
	ownerExited := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, in)
		close(ownerExited)
	}()
	for {
		select {
		case <-children:
			reap()
		case <-ownerExited:
			return 0 // the kernel then kills the host's other processes
		}
	}
}

// reap reaps all exited children. Init starts no processes, so all are orphans without another waiter.
func reap() {
	for {
		pid, err := unix.Wait4(-1, nil, unix.WNOHANG, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if pid <= 0 || err != nil {
			return
		}
	}
}

func setUpHost(s hostSpec) error {
	if err := unix.Sethostname([]byte(s.Name)); err != nil {
		return fmt.Errorf("set host name: %w", err)
	}
	// Mount the disk first: later mounts may hide its source directory.
	for _, m := range hostMounts {
		if err := unix.Mount(filepath.Join(s.Dir, m.disk), m.point, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("mount %s: %w", m.point, err)
		}
	}
	err := unix.Mount(s.HostsFile, "/etc/hosts", "", unix.MS_BIND, "")
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the machine may have no /etc/hosts
		return fmt.Errorf("mount /etc/hosts: %w", err)
	}
	for _, m := range []struct{ kind, point, data string }{
		{"proc", "/proc", ""},
		{"tmpfs", "/dev/shm", "mode=1777"},
		{"tmpfs", "/run", "mode=0755"},
	} {
		if err := unix.Mount("pgha-lab", m.point, m.kind, unix.MS_NOSUID|unix.MS_NODEV, m.data); err != nil {
			return fmt.Errorf("mount %s: %w", m.point, err)
		}
	}
	if err := os.WriteFile("/proc/self/comm", []byte(initName), 0); err != nil {
		return fmt.Errorf("set process name: %w", err)
	}
	if err := setUpLink("eth0", firstHost+s.Index, s.Subnet); err != nil {
		return err
	}
	// The default route leads nowhere, but programs use it to detect the host's address.
	err = netlink.RouteAdd(&netlink.Route{Gw: addrOf(s.Subnet, clientHost).AsSlice()})
	if err != nil {
		return fmt.Errorf("add default route: %w", err)
	}
	return nil
}
