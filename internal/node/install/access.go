package install

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

// What is on disk is checked before it is believed: the daemon is root, and what
// others may have written decides what it does; what others may have read has to
// be replaced, which the daemon cannot know to have been done.

// worth says what it means that others could read a file.
type worth int

const (
	plain    worth = iota // nothing
	password              // they may have a password, which can be replaced while all goes on
	key                   // they may have a private key
)

// guarded is a file or a directory that the daemon uses.
type guarded struct {
	path     string
	dir      bool
	mode     fs.FileMode // the most that it may allow
	uid, gid int
	worth    worth
	cure     string // how a key is replaced
}

// observed is what stands on disk in its place.
type observed struct {
	mode     fs.FileMode // with the type
	uid, gid int
}

type accessAction int

const (
	accessFine accessAction = iota
	accessMend
	accessRefuse
)

// decideAccess is the policy for one of them; the text says what is wrong and, of
// what is refused, what to do.
func decideAccess(want guarded, have observed) (accessAction, string) {
	if want.dir != have.mode.IsDir() || !want.dir && !have.mode.IsRegular() {
		return accessRefuse, fmt.Sprintf("%s is a %s: put back what pgha has written there, or take this host out with pgha reset --force and join again", want.path, fileKind(have.mode))
	}
	perm := have.mode.Perm()
	more := perm &^ want.mode & 0o077
	group := have.gid != want.gid && have.gid != 0 && perm&0o070 != 0 // a group that is to have nothing
	if have.gid == 0 {
		more &^= 0o070 // root's own group
	}
	right := fmt.Sprintf("chown %d:%d %s && chmod %04o %s", want.uid, want.gid, want.path, want.mode, want.path)
	switch {
	case want.dir && (more != 0 || have.uid != want.uid):
		return accessMend, fmt.Sprintf("%s had mode %04o and belonged to %d:%d", want.path, perm, have.uid, have.gid)
	case want.dir:
		return accessFine, ""
	case have.uid != want.uid:
		return accessRefuse, fmt.Sprintf("%s belongs to user %d, who may have changed it: look at it, then run %s", want.path, have.uid, right)
	case more&0o022 != 0 || group && perm&0o020 != 0:
		return accessRefuse, fmt.Sprintf("%s can be changed by others (mode %04o): look at it, then run %s", want.path, perm, right)
	case want.worth == key && (more != 0 || group):
		return accessRefuse, fmt.Sprintf("%s can be read by others (mode %04o), who may have taken a copy of the key: run %s, start pgha again, then %s", want.path, perm, right, want.cure)
	case more == 0 && !group || want.mode&0o004 != 0: // everybody may read it
		return accessFine, ""
	case want.worth == password:
		return accessMend, fmt.Sprintf("%s could be read by others (mode %04o, group %d), who may know the password in it: pgha rotate passwords makes new ones", want.path, perm, have.gid)
	}
	return accessMend, fmt.Sprintf("%s could be read by others (mode %04o, group %d)", want.path, perm, have.gid)
}

func fileKind(m fs.FileMode) string {
	switch {
	case m.IsDir():
		return "directory"
	case m.IsRegular():
		return "file"
	case m&fs.ModeSymlink != 0:
		return "symbolic link"
	}
	return "special file"
}

// guardedPaths are what the daemon uses, directories before what is in them.
func guardedPaths(p config.Paths, role cluster.NodeRole, keys pki.Dir, owners Owners) []guarded {
	out := []guarded{
		{path: p.Etc, dir: true, mode: 0o755}, {path: p.Lib, dir: true, mode: 0o711}, {path: p.Run, dir: true, mode: 0o711},
		{path: p.Log, dir: true, mode: 0o755}, {path: p.PKI(), dir: true, mode: 0o711}, {path: p.Etcd(), dir: true, mode: 0o700},
		{path: p.Snapshots(), dir: true, mode: 0o700},
		{path: p.Config(), mode: 0o644}, {path: keys.CAPath(), mode: 0o644},
	}
	for _, path := range []string{p.State(), p.Roster(), p.Events(), p.Trial(), p.Generation(), p.Known(), p.Marks()} {
		out = append(out, guarded{path: path, mode: 0o600})
	}
	for _, r := range role.Roles() {
		o := keys.Owners[r]
		out = append(out, guarded{path: keys.BundlePath(r), mode: 0o600, uid: o.UID, gid: o.GID, worth: key, cure: "pgha cert renew"})
	}
	if role != cluster.RoleData {
		return out
	}
	pg, ha := int(owners.Postgres.GID), int(owners.HAProxy.GID)
	return append(out,
		guarded{path: p.SealingKey(), mode: 0o600, worth: key, cure: "pgha rotate passwords and pgha rotate ca, for it opens both"},
		// Sealed, they open nothing without that key.
		guarded{path: p.SealedCAKey(), mode: 0o600}, guarded{path: p.Secrets(), mode: 0o600},
		guarded{path: keys.BundlePath(pki.RolePooler), mode: 0o600, worth: key, cure: "pgha cert renew"},
		guarded{path: p.StatsPassword(), mode: 0o600, worth: password},
		guarded{path: p.PatroniDir(), dir: true, mode: 0o750, gid: pg}, guarded{path: p.PatroniYML(), mode: 0o640, gid: pg, worth: password},
		guarded{path: p.HAProxyDir(), dir: true, mode: 0o750, gid: ha}, guarded{path: p.HAProxyCfg(), mode: 0o640, gid: ha, worth: password},
	)
}

// CheckAccess looks at mode and owner of all that the daemon is about to use. It
// sets right what harms nobody, and returns what that was; anything else is an
// error.
func CheckAccess(p config.Paths, role cluster.NodeRole, keys pki.Dir, owners Owners) (mended []string, err error) {
	for _, g := range guardedPaths(p, role, keys, owners) {
		st, err := os.Lstat(g.path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // who needs it says so
		}
		path := g.path
		if err == nil && g.dir && st.Mode()&fs.ModeSymlink != 0 {
			if path, err = throughLinks(g.path); err == nil {
				st, err = os.Lstat(path)
			}
		}
		if err != nil {
			return mended, fmt.Errorf("check access: %w", err)
		}
		sys, ok := st.Sys().(*syscall.Stat_t)
		if !ok {
			return mended, fmt.Errorf("check access to %s: its owner cannot be told here", g.path)
		}
		action, text := decideAccess(g, observed{st.Mode(), int(sys.Uid), int(sys.Gid)})
		switch action {
		case accessRefuse:
			return mended, errors.New(text)
		case accessMend:
			if err := mend(path, g, sys); err != nil {
				return mended, fmt.Errorf("%s, which cannot be set right: %w: run chown %d:%d %s && chmod %04o %s", text, err, g.uid, g.gid, path, g.mode, path)
			}
			mended = append(mended, text)
		}
	}
	return mended, checkSnapshots(p)
}

// mend sets mode and owner. An owner that is right is left alone: a witness may not
// change any.
func mend(path string, g guarded, have *syscall.Stat_t) error {
	uid, gid := -1, -1
	if int(have.Uid) != g.uid {
		uid = g.uid
	}
	if !g.dir && int(have.Gid) != g.gid && g.mode&0o070 != 0 { // whose directories may be passed is the host's choice
		gid = g.gid
	}
	if uid != -1 || gid != -1 {
		if err := os.Lchown(path, uid, gid); err != nil {
			return err
		}
	}
	return os.Chmod(path, g.mode)
}

// throughLinks follows a directory that is a link, as to another disk. The link and
// every step on its way have to be root's alone: whoever could change one could put
// another directory in its place.
func throughLinks(path string) (string, error) {
	const most = 40 // links, as many as the kernel follows
	above, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return "", err
	}
	// The way to the link is that of any other directory of pgha's.
	at, rest := above, []string{filepath.Base(path)}
	for links := 0; len(rest) > 0; {
		switch rest[0] {
		case "..":
			at = filepath.Dir(at)
			fallthrough
		case ".":
			rest = rest[1:]
			continue
		}
		next := filepath.Join(at, rest[0])
		st, err := os.Lstat(next)
		if errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("%s is a link, and there is no %s: is its disk mounted?", path, next)
		}
		if err != nil {
			return "", err
		}
		sys, ok := st.Sys().(*syscall.Stat_t)
		if !ok {
			return "", fmt.Errorf("the owner of %s cannot be told here", next)
		}
		link, last := st.Mode()&fs.ModeSymlink != 0, len(rest) == 1
		if why := decideStep(next, observed{st.Mode(), int(sys.Uid), int(sys.Gid)}); why != "" && (link || !last) { // the last is checked as what it is for
			return "", fmt.Errorf("%s is a link, and %s", path, why)
		}
		rest = rest[1:]
		if !link {
			at = next
			continue
		}
		if links++; links > most {
			return "", fmt.Errorf("%s is a link that leads nowhere", path)
		}
		to, err := os.Readlink(next)
		if err != nil {
			return "", err
		}
		if filepath.IsAbs(to) {
			at = "/"
		}
		rest = append(strings.FieldsFunc(to, func(r rune) bool { return r == '/' }), rest...)
	}
	return at, nil
}

// decideStep says why a step on the way to a directory is not root's alone, or "".
func decideStep(path string, have observed) string {
	writers := have.mode.Perm() & 0o022
	if have.gid == 0 {
		writers &^= 0o020 // root's own group
	}
	switch {
	case have.uid != 0:
		return fmt.Sprintf("%s on its way belongs to user %d, who could change it: run chown -h root %s", path, have.uid, path)
	case have.mode&fs.ModeSymlink != 0: // nobody writes to one
	case writers != 0 && have.mode&fs.ModeSticky == 0: // where it is set, root's entries are only root's to replace
		return fmt.Sprintf("%s on its way can be changed by others (mode %04o): run chmod go-w %s", path, have.mode.Perm(), path)
	}
	return ""
}

// checkSnapshots closes those that somebody has put there or copied open.
func checkSnapshots(p config.Paths) error {
	files, err := filepath.Glob(filepath.Join(p.Snapshots(), "*"))
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	for _, path := range files {
		if st, err := os.Lstat(path); err == nil && st.Mode().IsRegular() && st.Mode().Perm()&0o077 != 0 {
			if err := os.Chmod(path, 0o600); err != nil {
				return fmt.Errorf("set mode of snapshot: %w", err)
			}
		}
	}
	return nil
}
