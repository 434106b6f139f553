package fsx

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrUnsafePath means that a user's link or path leads out of that user's directories.
var ErrUnsafePath = errors.New("following it could expose or change another user's files")

// maxLinks is the kernel's limit for one path.
const maxLinks = 40

// ChosenBy is the uid of the user that supplied a path, for example as the target of a link. Its methods work only in directories
// which that user owns. Paths chosen by root have no such limit until they pass another user's link.
type ChosenBy int

const byRoot ChosenBy = 0

// walk resolves a path one name at a time through descriptors, so that no name can be replaced after its check.
// os.Root cannot do this: it follows links in the path of the root itself, and refuses pg_wal on another disk.
type walk struct {
	dir  int      // descriptor of the current directory
	user ChosenBy // the user that has influenced the path so far
}

// open opens an existing file or, if flags has O_DIRECTORY, a directory.
func (c ChosenBy) open(path string, flags int) (*os.File, error) {
	w := walk{dir: unix.AT_FDCWD, user: c}
	defer w.moveTo(unix.AT_FDCWD)
	names := split(path)
	if flags&unix.O_DIRECTORY != 0 {
		names = append(names, ".")
	}
	fd, err := w.open(names, flags)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// split returns at least one name; the first name of an absolute path is "/".
func split(path string) []string {
	names := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	if filepath.IsAbs(path) || path == "" {
		return append([]string{path[:min(1, len(path))]}, names...)
	}
	return names
}

func (w *walk) open(names []string, flags int) (int, error) {
	for links := 0; links <= maxLinks; {
		name, last := names[0], len(names) == 1
		names = names[1:]
		if !last {
			fd, err := openAt(w.dir, name, unix.O_PATH|unix.O_DIRECTORY)
			if err == nil {
				w.moveTo(fd)
				continue
			}
			if !errors.Is(err, unix.ENOTDIR) {
				return -1, err
			}
		}
		switch target, err := w.readLink(name); {
		case err != nil:
			return -1, err
		case target != "" && !last && !w.user.restricted() && isProcfs(w.dir):
			// Only the kernel can follow /proc/PID/root: the link's text names a path in another mount namespace.
			fd, err := unix.Openat(w.dir, name, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
			if err != nil {
				return -1, err
			}
			w.moveTo(fd)
		case target != "":
			names = append(split(target), names...)
			links++
		case !last:
			return -1, unix.ENOTDIR
		default:
			if err := w.check(); err != nil {
				return -1, err
			}
			return openAt(w.dir, name, flags)
		}
	}
	return -1, unix.ELOOP
}

func isProcfs(dir int) bool {
	var st unix.Statfs_t
	return unix.Fstatfs(dir, &st) == nil && st.Type == unix.PROC_SUPER_MAGIC
}

func (w *walk) moveTo(dir int) {
	if w.dir != unix.AT_FDCWD {
		_ = unix.Close(w.dir)
	}
	w.dir = dir
}

// readLink returns the target of a link and records which user controls it. It returns "" for any other file.
func (w *walk) readLink(name string) (string, error) {
	fd, err := openAt(w.dir, name, unix.O_PATH)
	if err != nil {
		return "", err
	}
	defer func() { _ = unix.Close(fd) }()
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFLNK {
		return "", err
	}
	buffer := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(fd, "", buffer)
	if err != nil {
		return "", err
	}
	target := string(buffer[:n])
	var dir unix.Stat_t
	if err := unix.Fstatat(w.dir, "", &dir, unix.AT_EMPTY_PATH); err != nil {
		return "", err
	}
	user := ChosenBy(st.Uid)
	switch {
	case dir.Uid == 0 && dir.Mode&0o022 == 0: // only root can have put the link there
		user = byRoot
	case user == byRoot && !filepath.IsAbs(target): // the directory's owner can redirect a relative link by moving it
		user = ChosenBy(dir.Uid)
	}
	if user.restricted() {
		if w.user.restricted() && w.user != user {
			return "", fmt.Errorf("the path has links owned by uid %d and uid %d, and %w: remove the link %s",
				w.user, user, ErrUnsafePath, name)
		}
		w.user = user
	}
	return target, nil
}

// restricted reports whether this process has privileges that the user must not gain.
func (c ChosenBy) restricted() bool { return c > byRoot && os.Geteuid() == 0 }

// check refuses the current directory unless w.user owns it.
func (w *walk) check() error {
	if !w.user.restricted() {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Fstatat(w.dir, "", &st, unix.AT_EMPTY_PATH); err != nil || ChosenBy(st.Uid) == w.user {
		return err
	}
	return fmt.Errorf("a link or path controlled by uid %d leads to a directory owned by uid %d, and %w: remove the link or, "+
		"if it is intended, chown the directory to uid %[1]d", w.user, st.Uid, ErrUnsafePath)
}

func openAt(dir int, name string, flags int) (int, error) {
	for {
		fd, err := unix.Openat(dir, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if !errors.Is(err, unix.EINTR) {
			return fd, err
		}
	}
}
