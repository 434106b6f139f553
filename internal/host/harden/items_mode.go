package harden

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Perm is like Mode, but records and restores only mode and owner. It suits secrets and files that other programs keep changing,
// such as logs. It works only in directories that root alone can write, and in /var/log; use permProbe elsewhere.
type Perm struct {
	Path  string
	Max   fs.FileMode // permission bits that are allowed
	Owner string      // "" any
	Group string      // "" any
}

// Key implements Item.
func (p Perm) Key() string { return "mode " + p.Path }

// Wanted implements Item.
func (p Perm) Wanted() string {
	return Mode{Path: p.Path, Max: p.Max, Owner: p.Owner, Group: p.Group}.Wanted()
}

// Inspect implements Item.
func (p Perm) Inspect(_ context.Context, h *Host) (string, bool, error) {
	have, want, err := p.compare(h)
	if errors.Is(err, fs.ErrNotExist) {
		return "no " + p.Path, true, nil
	}
	if err != nil {
		return "", false, err
	}
	return fmt.Sprintf("%s has mode %04o and owner %d:%d", p.Path, have.mode, have.uid, have.gid), have == want, nil
}

// compare returns the path's current and desired permissions.
func (p Perm) compare(h *Host) (have, want permissions, err error) {
	have, err = h.permOf(p.Path)
	if err != nil {
		return have, want, err
	}
	want.mode = have.mode & modeBits(p.Max)
	want.uid, want.gid, err = h.lookupIDs(p.Owner, p.Group)
	if want.uid < 0 {
		want.uid = have.uid
	}
	if want.gid < 0 {
		want.gid = have.gid
	}
	return have, want, err
}

func (p Perm) service() *Service { return nil }

func (p Perm) save(_ context.Context, h *Host) (systemState, error) {
	have, want, err := p.compare(h)
	return systemState{Kind: "mode", Name: p.Path, Original: have.String(), Applied: want.String()}, err
}

func (p Perm) apply(_ context.Context, h *Host) error {
	_, want, err := p.compare(h)
	if err != nil {
		return err
	}
	return h.setPerm(p.Path, want.mode, want.uid, want.gid)
}

// openPerm opens path to read or change its mode and owner. It refuses symlinks and directories where another user could
// substitute a file for root to change.
func (h *Host) openPerm(path string) (*os.File, *unix.Stat_t, error) {
	open := func(flags int) (*os.File, error) { return os.OpenFile(h.Path(path), flags, 0) }
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		var st unix.Stat_t
		if err := unix.Stat(h.Path(dir), &st); err != nil {
			return nil, nil, fmt.Errorf("stat %s: %w", dir, err)
		}
		if dir == "/var/log" && st.Uid == 0 && st.Mode&0o022 == 0o020 { // Ubuntu's rsyslog creates logs as the group syslog
			open = func(flags int) (*os.File, error) { return openWithoutLinks(h.Path(dir), path[len(dir)+1:], flags) }
		} else if st.Uid != 0 || st.Mode&0o022 != 0 {
			return nil, nil, fmt.Errorf("%s was not changed: users other than root can write to %s", path, dir)
		}
		if dir == "/" {
			break
		}
	}
	// O_NONBLOCK keeps a FIFO from blocking the open.
	f, err := open(os.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK)
	if errors.Is(err, unix.ELOOP) {
		return nil, nil, fmt.Errorf("%s is a link and was not changed: set the mode of its target manually", path)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open %s: %w", path, err)
	}
	var st unix.Stat_t
	if err = unix.Fstat(int(f.Fd()), &st); err != nil {
		err = fmt.Errorf("stat %s: %w", path, err)
	} else if kind := st.Mode & unix.S_IFMT; kind != unix.S_IFREG && kind != unix.S_IFDIR {
		err = fmt.Errorf("%s is neither a file nor a directory, and was not changed", path)
	}
	if err != nil {
		_ = f.Close()
		return nil, nil, err
	}
	return f, &st, nil
}

// openWithoutLinks fails with ELOOP for a symlink anywhere below dir and for a hard link: either could lead to another directory.
func openWithoutLinks(dir, path string, flags int) (*os.File, error) {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	for name := range strings.SplitSeq(path, "/") {
		parent := fd
		fd, err = unix.Openat(parent, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		_ = unix.Close(parent) // nothing was written
		if err != nil {
			return nil, err
		}
	}
	var st unix.Stat_t
	if err = unix.Fstat(fd, &st); err == nil && st.Mode&unix.S_IFMT == unix.S_IFREG && st.Nlink != 1 {
		err = unix.ELOOP
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), path), nil
}

// permissions are the chmod(2) mode and the owner of a file.
type permissions struct {
	mode     uint32
	uid, gid int
}

// String returns the record's format.
func (p permissions) String() string { return fmt.Sprintf("%04o %d:%d", p.mode, p.uid, p.gid) }

func (h *Host) permOf(path string) (permissions, error) {
	f, st, err := h.openPerm(path)
	if err != nil {
		return permissions{}, err
	}
	_ = f.Close() // nothing was written
	return permissions{st.Mode & 0o7777, int(st.Uid), int(st.Gid)}, nil
}

func (h *Host) setPerm(path string, mode uint32, uid, gid int) error {
	f, _, err := h.openPerm(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // nothing was written
	// Chown first, because it clears the setuid bit.
	if err := f.Chown(uid, gid); err != nil {
		return fmt.Errorf("set owner: %w", err)
	}
	if err := f.Chmod(fileMode(mode)); err != nil {
		return fmt.Errorf("set mode: %w", err)
	}
	return nil
}

// restorePerm restores mode and owner, unless the path has been deleted.
func (h *Host) restorePerm(s systemState) error {
	bits, owner, _ := strings.Cut(s.Original, " ")
	user, group, _ := strings.Cut(owner, ":")
	mode, err1 := strconv.ParseUint(bits, 8, 12)
	uid, err2 := strconv.Atoi(user)
	gid, err3 := strconv.Atoi(group)
	if err := errors.Join(err1, err2, err3); err != nil {
		return fmt.Errorf("read mode %q of %s: %w", s.Original, s.Name, err)
	}
	err := h.setPerm(s.Name, uint32(mode), uid, gid)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// permProbe is a report-only Perm for directories that root does not own. Their owner could substitute a symlink while root
// changes the mode.
func permProbe(name string, perms []Perm) Probe {
	return Probe{Name: name, Want: name + ": none", Check: func(_ context.Context, h *Host) (string, bool, error) {
		accounts, err := h.Accounts()
		if err != nil {
			return "", false, err
		}
		var found []string
		for _, p := range perms {
			var st unix.Stat_t
			err := unix.Lstat(h.Path(p.Path), &st)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err != nil {
				return "", false, fmt.Errorf("stat %s: %w", p.Path, err)
			}
			mode := st.Mode & 0o7777
			want := mode & modeBits(p.Max)
			if st.Mode&unix.S_IFMT == unix.S_IFLNK || mode == want {
				continue
			}
			owner := strconv.Itoa(int(st.Uid))
			for _, a := range accounts {
				if a.UID == int(st.Uid) {
					owner = a.Name
					break
				}
			}
			// Advise running chmod as the owner: root would follow a symlink anywhere.
			found = append(found, fmt.Sprintf("%s has mode %04o (runuser -u %s -- chmod %04o %s)", p.Path, mode, owner, want, p.Path))
		}
		return formatFindings(name, found), len(found) == 0, nil
	}}
}

// isPrivateDir reports whether dir is missing or accessible only to its owner and group.
func (h *Host) isPrivateDir(dir string) (bool, error) {
	var st unix.Stat_t
	err := unix.Lstat(h.Path(dir), &st)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("stat %s: %w", dir, err)
	}
	return st.Mode&0o007 == 0, nil
}
