package harden

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
)

// kinds of what is at a path
const (
	absent = "absent"
	file   = "file"
	dir    = "directory"
	link   = "link"
)

// pathState is what is at a path, exactly.
type pathState struct {
	Type   string            `json:"type"`
	Mode   uint32            `json:"mode"` // permission bits with setuid, setgid and sticky, as chmod(2) has them
	UID    int               `json:"uid"`
	GID    int               `json:"gid"`
	Sum    string            `json:"sum,omitempty"`    // SHA-256 of the content; it is kept beside the record
	Target string            `json:"target,omitempty"` // of a link
	Xattrs map[string][]byte `json:"xattrs,omitempty"` // ACLs among them

	data []byte
}

// withData is the state with other content.
func (s pathState) withData(data []byte) pathState {
	s.data, s.Sum = data, sum(data)
	return s
}

func sum(data []byte) string {
	d := sha256.Sum256(data)
	return hex.EncodeToString(d[:])
}

// same says whether two states are alike but for extended attributes, which are
// set after the rest.
func (s pathState) same(o pathState) bool {
	if s.Type != o.Type {
		return false
	}
	switch s.Type {
	case absent:
		return true
	case link:
		return s.Target == o.Target && s.UID == o.UID && s.GID == o.GID
	}
	return s.Mode == o.Mode && s.UID == o.UID && s.GID == o.GID && s.Sum == o.Sum
}

// ours says whether a state can have come from the known ones: a change of mode
// and owner is several steps, between which the power may go.
func (s pathState) ours(known []pathState) bool {
	for _, k := range known {
		if s.Type != k.Type || s.Sum != k.Sum || s.Target != k.Target {
			continue
		}
		if s.Type == absent {
			return true
		}
		has := func(f func(pathState) bool) bool { return slices.ContainsFunc(known, f) }
		return (s.Type == link || has(func(k pathState) bool { return k.Mode&0o1777 == s.Mode&0o1777 })) &&
			has(func(k pathState) bool { return k.UID == s.UID }) && has(func(k pathState) bool { return k.GID == s.GID })
	}
	return false
}

// String describes the state in words.
func (s pathState) String() string {
	switch s.Type {
	case absent:
		return "absent"
	case link:
		return "a link to " + s.Target
	}
	return fmt.Sprintf("%s, mode %04o, owner %d:%d", s.Type, s.Mode, s.UID, s.GID)
}

// path returns what is at a path; nothing there is no error.
func (h *Host) path(path string) (pathState, error) {
	full := h.Path(path)
	info, err := os.Lstat(full)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return pathState{Type: absent}, nil
	}
	if err != nil {
		return pathState{}, fmt.Errorf("look at %s: %w", path, err)
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return pathState{}, fmt.Errorf("look at %s: no owner", path)
	}
	s := pathState{Mode: st.Mode & 0o7777, UID: int(st.Uid), GID: int(st.Gid)}
	switch {
	case info.Mode().IsRegular():
		s.Type = file
		data, err := os.ReadFile(full)
		if err != nil {
			return pathState{}, fmt.Errorf("read %s: %w", path, err)
		}
		s = s.withData(data)
	case info.IsDir():
		s.Type = dir
	case info.Mode()&fs.ModeSymlink != 0:
		s.Type, s.Mode = link, 0
		if s.Target, err = os.Readlink(full); err != nil {
			return pathState{}, fmt.Errorf("read link %s: %w", path, err)
		}
		return s, nil
	default:
		return pathState{}, fmt.Errorf("%s is neither a file nor a directory: move it away", path)
	}
	if s.Xattrs, err = xattrs(full); err != nil {
		return pathState{}, fmt.Errorf("read attributes of %s: %w", path, err)
	}
	return s, nil
}

// setPath makes a path what the state says, in one step where the file system
// has one. It fails on a directory that would have to give way with what is in it.
func (h *Host) setPath(path string, want pathState) error {
	full := h.Path(path)
	now, err := h.path(path)
	if err != nil {
		return err
	}
	h.step("before " + path)
	switch want.Type {
	case absent:
		if now.Type == absent {
			return nil
		}
		if err := os.Remove(full); err != nil {
			return fmt.Errorf("remove %s: %w", path, err)
		}
		return fsx.SyncDir(filepath.Dir(full))
	case link:
		return h.setLink(full, want)
	case dir:
		if now.Type == absent {
			if err := os.Mkdir(full, 0o700); err != nil {
				return fmt.Errorf("make %s: %w", path, err)
			}
		} else if now.Type != dir {
			return fmt.Errorf("make directory %s: there is a %s: move it away", path, now.Type)
		}
	case file:
		if now.Type == dir {
			return fmt.Errorf("write %s: it is a directory: move it away", path)
		}
		if now.Type != file || now.Sum != want.Sum {
			if err := fsx.WriteFile(full, want.data, fileMode(want.Mode), want.UID, want.GID); err != nil {
				return err
			}
			now = want
			now.Xattrs = nil
		}
	}
	h.step("between " + path)
	if now.Type == absent || now.UID != want.UID || now.GID != want.GID {
		if err := os.Chown(full, want.UID, want.GID); err != nil {
			return fmt.Errorf("set owner: %w", err)
		}
	}
	// Also after chown, which takes setuid away.
	if err := os.Chmod(full, fileMode(want.Mode)); err != nil {
		return fmt.Errorf("set mode: %w", err)
	}
	if err := setXattrs(full, now.Xattrs, want.Xattrs); err != nil {
		return fmt.Errorf("set attributes of %s: %w", path, err)
	}
	return fsx.SyncDir(filepath.Dir(full))
}

func (h *Host) setLink(full string, want pathState) error {
	tmp := filepath.Join(filepath.Dir(full), "."+filepath.Base(full)+".pgha-link")
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove %s: %w", tmp, err)
	}
	if err := os.Symlink(want.Target, tmp); err != nil {
		return fmt.Errorf("make link: %w", err)
	}
	if err := errors.Join(os.Lchown(tmp, want.UID, want.GID), os.Rename(tmp, full)); err != nil {
		return fmt.Errorf("put link %s in place: %w", full, err)
	}
	return fsx.SyncDir(filepath.Dir(full))
}

// fileMode turns the bits of chmod(2) into Go's.
func fileMode(bits uint32) fs.FileMode {
	m := fs.FileMode(bits & 0o777)
	for bit, mode := range map[uint32]fs.FileMode{syscall.S_ISUID: fs.ModeSetuid, syscall.S_ISGID: fs.ModeSetgid, syscall.S_ISVTX: fs.ModeSticky} {
		if bits&bit != 0 {
			m |= mode
		}
	}
	return m
}

// modeBits is the way back.
func modeBits(m fs.FileMode) uint32 {
	bits := uint32(m.Perm())
	for mode, bit := range map[fs.FileMode]uint32{fs.ModeSetuid: syscall.S_ISUID, fs.ModeSetgid: syscall.S_ISGID, fs.ModeSticky: syscall.S_ISVTX} {
		if m&mode != 0 {
			bits |= bit
		}
	}
	return bits
}

func xattrs(full string) (map[string][]byte, error) {
	buf := make([]byte, 64<<10) // the kernel's limit
	n, err := unix.Llistxattr(full, buf)
	if errors.Is(err, unix.ENOTSUP) || n == 0 && err == nil {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list: %w", err)
	}
	all := map[string][]byte{}
	for _, name := range strings.Split(strings.TrimRight(string(buf[:n]), "\x00"), "\x00") {
		value := make([]byte, 64<<10)
		n, err := unix.Lgetxattr(full, name, value)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", name, err)
		}
		all[name] = value[:n]
	}
	return all, nil
}

func setXattrs(full string, now, want map[string][]byte) error {
	if maps.EqualFunc(now, want, bytes.Equal) {
		return nil
	}
	for name := range now {
		if _, keep := want[name]; !keep {
			if err := unix.Lremovexattr(full, name); err != nil && !errors.Is(err, unix.ENODATA) {
				return fmt.Errorf("remove %s: %w", name, err)
			}
		}
	}
	for name, value := range want {
		if err := unix.Lsetxattr(full, name, value, 0); err != nil {
			return fmt.Errorf("set %s: %w", name, err)
		}
	}
	return nil
}
