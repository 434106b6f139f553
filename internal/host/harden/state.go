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

	"github.com/aymanbagabas/go-udiff"
	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
)

// The values of pathState.Type.
const (
	typeAbsent = "absent"
	typeFile   = "file"
	typeDir    = "directory"
	typeLink   = "link"
)

// pathState is an exact snapshot of a path.
type pathState struct {
	Type   string            `json:"type"`
	Mode   uint32            `json:"mode"` // chmod(2) bits, with setuid, setgid and sticky
	UID    int               `json:"uid"`
	GID    int               `json:"gid"`
	Sum    string            `json:"sum,omitempty"`    // SHA-256 of the content, which is stored separately
	Target string            `json:"target,omitempty"` // symlink target
	Xattrs map[string][]byte `json:"xattrs,omitempty"` // including ACLs

	data []byte
}

// withData returns a copy of s with new content.
func (s pathState) withData(data []byte) pathState {
	s.data, s.Sum = data, checksum(data)
	return s
}

func checksum(data []byte) string {
	d := sha256.Sum256(data)
	return hex.EncodeToString(d[:])
}

// equal compares two states, ignoring extended attributes, which are set last.
func (s pathState) equal(o pathState) bool {
	if s.Type != o.Type {
		return false
	}
	switch s.Type {
	case typeAbsent:
		return true
	case typeLink:
		return s.Target == o.Target && s.UID == o.UID && s.GID == o.GID
	}
	return s.Mode == o.Mode && s.UID == o.UID && s.GID == o.GID && s.Sum == o.Sum
}

// derivesFrom reports whether s is a known state or a mix of known states. Changing mode and owner takes several steps, which a
// power cut can interrupt.
func (s pathState) derivesFrom(known []pathState) bool {
	for _, k := range known {
		if s.Type != k.Type || s.Sum != k.Sum || s.Target != k.Target {
			continue
		}
		if s.Type == typeAbsent {
			return true
		}
		has := func(f func(pathState) bool) bool { return slices.ContainsFunc(known, f) }
		return (s.Type == typeLink || has(func(k pathState) bool { return k.Mode&0o1777 == s.Mode&0o1777 })) &&
			has(func(k pathState) bool { return k.UID == s.UID }) && has(func(k pathState) bool { return k.GID == s.GID })
	}
	return false
}

// String describes the state in words.
func (s pathState) String() string {
	switch s.Type {
	case typeAbsent:
		return "absent"
	case typeLink:
		return "a link to " + s.Target
	}
	return fmt.Sprintf("%s, mode %04o, owner %d:%d", s.Type, s.Mode, s.UID, s.GID)
}

// readState returns the state of path. A missing path is not an error.
func (h *Host) readState(path string) (pathState, error) {
	full := h.Path(path)
	info, err := os.Lstat(full)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return pathState{Type: typeAbsent}, nil
	}
	if err != nil {
		return pathState{}, fmt.Errorf("stat %s: %w", path, err)
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return pathState{}, fmt.Errorf("stat %s: no owner", path)
	}
	s := pathState{Mode: st.Mode & 0o7777, UID: int(st.Uid), GID: int(st.Gid)}
	switch {
	case info.Mode().IsRegular():
		s.Type = typeFile
		data, err := os.ReadFile(full)
		if err != nil {
			return pathState{}, fmt.Errorf("read %s: %w", path, err)
		}
		s = s.withData(data)
	case info.IsDir():
		s.Type = typeDir
	case info.Mode()&fs.ModeSymlink != 0:
		s.Type, s.Mode = typeLink, 0
		s.Target, err = os.Readlink(full)
		if err != nil {
			return pathState{}, fmt.Errorf("read link %s: %w", path, err)
		}
		return s, nil
	default:
		return pathState{}, fmt.Errorf("%s is neither a file nor a directory: move it away", path)
	}
	s.Xattrs, err = readXattrs(full)
	if err != nil {
		return pathState{}, fmt.Errorf("read attributes of %s: %w", path, err)
	}
	return s, nil
}

// writeState puts path into the given state, atomically where the file system allows. It fails rather than delete a directory's contents.
func (h *Host) writeState(path string, want pathState) error {
	full := h.Path(path)
	current, err := h.readState(path)
	if err != nil {
		return err
	}
	h.crashPoint("before " + path)
	switch want.Type {
	case typeAbsent:
		if current.Type == typeAbsent {
			return nil
		}
		if err := os.Remove(full); err != nil {
			return fmt.Errorf("remove %s: %w", path, err)
		}
		return fsx.SyncDir(filepath.Dir(full))
	case typeLink:
		return h.setLink(full, want)
	case typeDir:
		if current.Type == typeAbsent {
			if err := os.Mkdir(full, 0o700); err != nil {
				return fmt.Errorf("create %s: %w", path, err)
			}
		} else if current.Type != typeDir {
			return fmt.Errorf("create directory %s: a %s exists at that path: move it away", path, current.Type)
		}
	case typeFile:
		if current.Type == typeDir {
			return fmt.Errorf("write %s: it is a directory: move it away", path)
		}
		if current.Type != typeFile || current.Sum != want.Sum {
			if err := fsx.WriteFile(full, want.data, fileMode(want.Mode), want.UID, want.GID); err != nil {
				return err
			}
			current = want
			current.Xattrs = nil
		}
	}
	h.crashPoint("between " + path)
	if current.Type == typeAbsent || current.UID != want.UID || current.GID != want.GID {
		if err := os.Chown(full, want.UID, want.GID); err != nil {
			return fmt.Errorf("set owner: %w", err)
		}
	}
	// Always chmod after chown, which clears the setuid bit.
	if err := os.Chmod(full, fileMode(want.Mode)); err != nil {
		return fmt.Errorf("set mode: %w", err)
	}
	if err := setXattrs(full, current.Xattrs, want.Xattrs); err != nil {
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
		return fmt.Errorf("create link: %w", err)
	}
	if err := errors.Join(os.Lchown(tmp, want.UID, want.GID), os.Rename(tmp, full)); err != nil {
		return fmt.Errorf("put link %s in place: %w", full, err)
	}
	return fsx.SyncDir(filepath.Dir(full))
}

// fileMode converts chmod(2) bits to an fs.FileMode.
func fileMode(bits uint32) fs.FileMode {
	m := fs.FileMode(bits & 0o777)
	for bit, mode := range map[uint32]fs.FileMode{syscall.S_ISUID: fs.ModeSetuid,
		syscall.S_ISGID: fs.ModeSetgid, syscall.S_ISVTX: fs.ModeSticky} {
		if bits&bit != 0 {
			m |= mode
		}
	}
	return m
}

// modeBits is the inverse of fileMode.
func modeBits(m fs.FileMode) uint32 {
	bits := uint32(m.Perm())
	for mode, bit := range map[fs.FileMode]uint32{fs.ModeSetuid: syscall.S_ISUID,
		fs.ModeSetgid: syscall.S_ISGID, fs.ModeSticky: syscall.S_ISVTX} {
		if m&mode != 0 {
			bits |= bit
		}
	}
	return bits
}

func readXattrs(full string) (map[string][]byte, error) {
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

func setXattrs(full string, current, want map[string][]byte) error {
	if maps.EqualFunc(current, want, bytes.Equal) {
		return nil
	}
	for name := range current {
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

// diffContext is how many lines are shown around a change.
const diffContext = 2

// unifiedDiff compares two texts in the format of diff -u. The result is empty if they are equal.
func unifiedDiff(path, before, after string) string {
	// ToUnified fails only for edits that do not belong to the text.
	diff, _ := udiff.ToUnified(path, path, before, udiff.Lines(before, after), diffContext)
	return diff
}

// diffStates describes the metadata and content changes between two states of a path.
func diffStates(path string, before, after pathState) string {
	var out strings.Builder
	if before.Type != after.Type || before.Type != typeAbsent &&
		(before.Mode != after.Mode || before.UID != after.UID || before.GID != after.GID || before.Target != after.Target) {
		fmt.Fprintf(&out, "%s: %s -> %s\n", path, before, after)
	}
	if before.Type == typeFile || after.Type == typeFile {
		out.WriteString(unifiedDiff(path, string(before.data), string(after.data)))
	}
	return out.String()
}
