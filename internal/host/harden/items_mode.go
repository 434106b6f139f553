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

// Perm is Mode for a path whose content is somebody else's and changes all the
// time, such as a log, or secret: of it, nothing but mode and owner is kept and
// brought back. It is for directories of root's alone: see modesLook for others.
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

// Found implements Item.
func (p Perm) Found(_ context.Context, h *Host) (string, bool, error) {
	mode, uid, gid, err := h.permOf(p.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return "no " + p.Path, true, nil
	}
	if err != nil {
		return "", false, err
	}
	wantMode, wantUID, wantGID, err := p.want(h, mode, uid, gid)
	return fmt.Sprintf("%s has mode %04o and owner %d:%d", p.Path, mode, uid, gid),
		err == nil && mode == wantMode && uid == wantUID && gid == wantGID, err
}

func (p Perm) want(h *Host, mode uint32, uid, gid int) (uint32, int, int, error) {
	wantUID, wantGID, err := h.ids(p.Owner, p.Group)
	if err != nil {
		return 0, 0, 0, err
	}
	if wantUID < 0 {
		wantUID = uid
	}
	if wantGID < 0 {
		wantGID = gid
	}
	return mode & modeBits(p.Max), wantUID, wantGID, nil
}

func (p Perm) service() *Service { return nil }

func (p Perm) save(_ context.Context, h *Host) (system, error) {
	was, err := h.perm(p.Path)
	if err != nil {
		return system{}, err
	}
	mode, uid, gid, err := h.permOf(p.Path)
	if err != nil {
		return system{}, err
	}
	mode, uid, gid, err = p.want(h, mode, uid, gid)
	return system{Kind: "mode", Name: p.Path, Was: was, Left: permText(mode, uid, gid)}, err
}

func (p Perm) apply(_ context.Context, h *Host) error {
	mode, uid, gid, err := h.permOf(p.Path)
	if err != nil {
		return err
	}
	if mode, uid, gid, err = p.want(h, mode, uid, gid); err != nil {
		return err
	}
	return h.setPerm(p.Path, mode, uid, gid)
}

// openPerm opens what is at a path, for a look or a change of mode and owner. Links
// are not followed, and nothing is opened where somebody else than root could have
// put another file: root would change that one.
func (h *Host) openPerm(path string) (*os.File, *unix.Stat_t, error) {
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		var st unix.Stat_t
		if err := unix.Stat(h.Path(dir), &st); err != nil {
			return nil, nil, fmt.Errorf("look at %s: %w", dir, err)
		}
		if st.Uid != 0 || st.Mode&0o022 != 0 {
			return nil, nil, fmt.Errorf("%s is left alone: others than root can write to %s", path, dir)
		}
		if dir == "/" {
			break
		}
	}
	// O_NONBLOCK: a pipe must not hold us up.
	f, err := os.OpenFile(h.Path(path), os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, unix.ELOOP) {
		return nil, nil, fmt.Errorf("%s is a link and is left alone: set the mode where it leads by hand", path)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open %s: %w", path, err)
	}
	var st unix.Stat_t
	if err = unix.Fstat(int(f.Fd()), &st); err != nil {
		err = fmt.Errorf("look at %s: %w", path, err)
	} else if kind := st.Mode & unix.S_IFMT; kind != unix.S_IFREG && kind != unix.S_IFDIR {
		err = fmt.Errorf("%s is neither a file nor a directory, and is left alone", path)
	}
	if err != nil {
		_ = f.Close()
		return nil, nil, err
	}
	return f, &st, nil
}

// permOf returns the mode, as chmod(2) has it, and the owner of what is at a path.
func (h *Host) permOf(path string) (mode uint32, uid, gid int, err error) {
	f, st, err := h.openPerm(path)
	if err != nil {
		return 0, 0, 0, err
	}
	_ = f.Close() // nothing was written
	return st.Mode & 0o7777, int(st.Uid), int(st.Gid), nil
}

// perm is permOf in the words of the record.
func (h *Host) perm(path string) (string, error) {
	mode, uid, gid, err := h.permOf(path)
	return permText(mode, uid, gid), err
}

func permText(mode uint32, uid, gid int) string { return fmt.Sprintf("%04o %d:%d", mode, uid, gid) }

func (h *Host) setPerm(path string, mode uint32, uid, gid int) error {
	f, _, err := h.openPerm(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // nothing was written
	// The owner first: a change of owner takes setuid away.
	if err := f.Chown(uid, gid); err != nil {
		return fmt.Errorf("set owner: %w", err)
	}
	if err := f.Chmod(fileMode(mode)); err != nil {
		return fmt.Errorf("set mode: %w", err)
	}
	return nil
}

// restorePerm brings mode and owner back; what is gone by now needs none.
func (h *Host) restorePerm(s system) error {
	bits, owner, _ := strings.Cut(s.Was, " ")
	user, group, _ := strings.Cut(owner, ":")
	mode, err1 := strconv.ParseUint(bits, 8, 12)
	uid, err2 := strconv.Atoi(user)
	gid, err3 := strconv.Atoi(group)
	if err := errors.Join(err1, err2, err3); err != nil {
		return fmt.Errorf("read mode %q of %s: %w", s.Was, s.Name, err)
	}
	err := h.setPerm(s.Name, uint32(mode), uid, gid)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// modesLook is the finding of Perm for paths in directories that are not root's:
// whoever they belong to could put a link there while root changes the mode.
func modesLook(name string, perms []Perm) Probe {
	return Probe{Name: name, Want: name + ": none", Look: func(_ context.Context, h *Host) (string, bool, error) {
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
				return "", false, fmt.Errorf("look at %s: %w", p.Path, err)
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
			// As its owner: a link there leads root anywhere.
			found = append(found, fmt.Sprintf("%s has mode %04o (runuser -u %s -- chmod %04o %s)", p.Path, mode, owner, want, p.Path))
		}
		return listed(name, found), len(found) == 0, nil
	}}
}

// shut reports whether nobody but its owner and group may enter a directory. One
// that is not there is.
func (h *Host) shut(dir string) (bool, error) {
	var st unix.Stat_t
	err := unix.Lstat(h.Path(dir), &st)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("look at %s: %w", dir, err)
	}
	return st.Mode&0o007 == 0, nil
}
