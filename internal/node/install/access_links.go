package install

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// resolveTrustedLinks resolves a symlinked directory, such as a link to another disk. Only root may be able to change the link or
// any element of its target; otherwise a user could substitute another directory.
func resolveTrustedLinks(path string) (string, error) {
	const maxLinks = 40 // the kernel's limit
	parent, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return "", err
	}
	// The link's parent is trusted like that of any other pgha directory.
	current, rest := parent, []string{filepath.Base(path)}
	for links := 0; len(rest) > 0; {
		switch rest[0] {
		case "..":
			current = filepath.Dir(current)
			fallthrough
		case ".":
			rest = rest[1:]
			continue
		}
		next := filepath.Join(current, rest[0])
		st, err := os.Lstat(next)
		if errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("%s is a link, and there is no %s: is its disk mounted?", path, next)
		}
		if err != nil {
			return "", err
		}
		sys, ok := st.Sys().(*syscall.Stat_t)
		if !ok {
			return "", fmt.Errorf("cannot determine the owner of %s", next)
		}
		link, last := st.Mode()&fs.ModeSymlink != 0, len(rest) == 1
		// the caller checks the final element
		if reason := decidePathElement(next, fileAttrs{st.Mode(), int(sys.Uid), int(sys.Gid)}); reason != "" && (link || !last) {
			return "", fmt.Errorf("%s is a link, and %s", path, reason)
		}
		rest = rest[1:]
		if !link {
			current = next
			continue
		}
		if links++; links > maxLinks {
			return "", fmt.Errorf("%s has too many levels of symbolic links", path)
		}
		target, err := os.Readlink(next)
		if err != nil {
			return "", err
		}
		if filepath.IsAbs(target) {
			current = "/"
		}
		rest = append(strings.FieldsFunc(target, func(r rune) bool { return r == '/' }), rest...)
	}
	return current, nil
}

// decidePathElement returns why a user other than root could change a path element, or "".
func decidePathElement(path string, have fileAttrs) string {
	writers := have.mode.Perm() & 0o022
	if have.gid == 0 {
		writers &^= 0o020 // root's own group
	}
	switch {
	case have.uid != 0:
		return fmt.Sprintf("%s in its path belongs to user %d, who could change it: run chown -h root %s", path, have.uid, path)
	case have.mode&fs.ModeSymlink != 0: // a symlink's mode is irrelevant
	case writers != 0 && have.mode&fs.ModeSticky == 0: // the sticky bit protects root's entries
		return fmt.Sprintf("%s in its path can be changed by others (mode %04o): run chmod go-w %s", path, have.mode.Perm(), path)
	}
	return ""
}
