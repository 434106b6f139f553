package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/run"
)

// IsRoot reports whether the process runs as root.
func IsRoot() bool { return os.Geteuid() == 0 }

// CPUs returns the number of CPUs that this process may use.
func CPUs() int { return runtime.NumCPU() }

// Memory returns the machine's memory in bytes, or the container's limit if lower. It returns 0 if unknown.
func Memory() uint64 {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0
	}
	total := uint64(info.Totalram) * uint64(info.Unit) //nolint:unconvert // some machines have 32 bits here
	// The root cgroup has this file only in a container.
	limit, err := os.ReadFile("/sys/fs/cgroup/memory.max")
	if err != nil {
		return total
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(limit)), 10, 64)
	if err != nil {
		return total // "max"
	}
	return min(total, n)
}

// DiskFree returns the bytes available to unprivileged users and the size of the file system that holds path, or its nearest
// existing parent.
func DiskFree(path string) (free, total uint64, err error) {
	var st unix.Statfs_t
	for {
		err = unix.Statfs(path, &st)
		parent := filepath.Dir(path)
		if !errors.Is(err, unix.ENOENT) || parent == path {
			break
		}
		path = parent
	}
	if err != nil {
		return 0, 0, fmt.Errorf("read free space of %s: %w", path, err)
	}
	block := uint64(st.Frsize)
	return st.Bavail * block, st.Blocks * block, nil
}

// DirEmpty reports whether the directory at path is empty or missing. It fails if path is not a directory.
func DirEmpty(path string) (bool, error) {
	d, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("open directory: %w", err)
	}
	defer func() { _ = d.Close() }()
	_, err = d.Readdirnames(1)
	if errors.Is(err, io.EOF) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("read directory %s: %w", path, err)
	}
	return false, nil
}

// LookupUser returns the fields of [Credential].
func LookupUser(name string) (uid, gid uint32, groups []uint32, err error) {
	c, err := Credential(name)
	return c.Uid, c.Gid, c.Groups, err
}

// Credential returns a user's UID, GID and all group IDs, including the primary group. A process that drops to the user needs all
// of them: PostgreSQL reads keys as a member of ssl-cert.
func Credential(name string) (syscall.Credential, error) {
	ids, err := lookupNSS(name)
	if err != nil {
		return LocalCredential(name)
	}
	return parseIDs(name, ids)
}

// LocalCredential is like Credential but reads only /etc, which suffices for service users created by packages.
func LocalCredential(name string) (syscall.Credential, error) {
	ids, err := lookupFiles(name)
	if err != nil {
		return syscall.Credential{}, err
	}
	return parseIDs(name, ids)
}

func parseIDs(name string, ids []string) (syscall.Credential, error) {
	numbers := make([]uint32, 0, len(ids))
	for _, id := range ids {
		n, err := strconv.ParseUint(id, 10, 32)
		if err != nil {
			return syscall.Credential{}, fmt.Errorf("read ids of user %q: %w", name, err)
		}
		numbers = append(numbers, uint32(n))
	}
	groups := numbers[2:]
	slices.Sort(groups) // a changed list would restart the child process
	return syscall.Credential{Uid: numbers[0], Gid: numbers[1], Groups: slices.Compact(groups)}, nil
}

// nssTimeout bounds a lookup in an unresponsive directory service: clients may be waiting for a restarting daemon.
const nssTimeout = time.Second

// lookupNSS returns the UID, GID and groups from all configured sources, such as LDAP. Go's own lookup reads only /etc.
func lookupNSS(name string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), nssTimeout)
	defer cancel()
	entry, err := run.Output(ctx, "getent", "passwd", name)
	if err != nil {
		return nil, fmt.Errorf("look up user %q: %w", name, err)
	}
	f := strings.Split(entry, ":")
	if len(f) < 4 || f[0] != name {
		return nil, fmt.Errorf("look up user %q: unexpected output %q", name, entry)
	}
	groups, err := run.Output(ctx, "id", "-G", name)
	if err != nil {
		return nil, fmt.Errorf("look up groups of user %q: %w", name, err)
	}
	return append(f[2:4:4], strings.Fields(groups)...), nil
}

// lookupFiles is like lookupNSS but reads only /etc.
func lookupFiles(name string) ([]string, error) {
	u, err := user.Lookup(name)
	if err != nil {
		var unknown user.UnknownUserError
		if errors.As(err, &unknown) {
			return nil, fmt.Errorf("user %q does not exist on this host", name)
		}
		return nil, fmt.Errorf("look up user %q: %w", name, err)
	}
	ids, err := u.GroupIds()
	if err != nil {
		return nil, fmt.Errorf("look up groups of user %q: %w", name, err)
	}
	return append([]string{u.Uid, u.Gid}, ids...), nil
}

// IsRegularUser reports whether a user exists and is not a system user. logind's RemoveIPC applies only to such users.
func IsRegularUser(name string) bool {
	const minRegularUID = 1000
	uid, _, _, err := LookupUser(name)
	return err == nil && uid >= minRegularUID
}
