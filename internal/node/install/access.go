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

// Files are checked before they are trusted. The daemon runs as root, so a file that others can write lets them control it. A
// secret that others could read must be rotated, and the daemon cannot tell whether it was.

// sensitivity classifies the harm if other users read a file.
type sensitivity int

const (
	notSecret     sensitivity = iota
	holdsPassword             // can be rotated online
	holdsKey                  // a private key
)

// accessRule is the required owner and mode of a path that the daemon uses.
type accessRule struct {
	path        string
	dir         bool
	mode        fs.FileMode // maximum permissions
	uid, gid    int
	sensitivity sensitivity
	remedy      string // how to rotate the key
}

// fileAttrs are the actual mode and owner of a path.
type fileAttrs struct {
	mode     fs.FileMode // including the type bits
	uid, gid int
}

type accessAction int

const (
	accessOK accessAction = iota
	accessRepair
	accessRefuse
)

// decideAccess compares a path's attributes with its rule. The text describes the violation and, for a refusal, the remedy.
func decideAccess(want accessRule, have fileAttrs) (accessAction, string) {
	if want.dir != have.mode.IsDir() || !want.dir && !have.mode.IsRegular() {
		return accessRefuse, fmt.Sprintf("%s is a %s: restore the original, or remove this host with pgha reset --force and join again",
			want.path, fileKind(have.mode))
	}
	perm := have.mode.Perm()
	excess := perm &^ want.mode & 0o077
	wrongGroup := have.gid != want.gid && have.gid != 0 && perm&0o070 != 0
	if have.gid == 0 {
		excess &^= 0o070 // root's own group
	}
	fixCommand := fmt.Sprintf("chown %d:%d %s && chmod %04o %s", want.uid, want.gid, want.path, want.mode, want.path)
	switch {
	case want.dir && (excess != 0 || have.uid != want.uid):
		return accessRepair, fmt.Sprintf("%s had mode %04o and belonged to %d:%d", want.path, perm, have.uid, have.gid)
	case want.dir:
		return accessOK, ""
	case have.uid != want.uid:
		return accessRefuse, fmt.Sprintf("%s belongs to user %d, who may have changed it: inspect the file, then run %s",
			want.path, have.uid, fixCommand)
	case excess&0o022 != 0 || wrongGroup && perm&0o020 != 0:
		return accessRefuse, fmt.Sprintf("%s can be changed by others (mode %04o): inspect the file, then run %s",
			want.path, perm, fixCommand)
	case want.sensitivity == holdsKey && (excess != 0 || wrongGroup):
		return accessRefuse, fmt.Sprintf("%s can be read by others (mode %04o), who may have taken a copy of the key: run %s, start pgha again, then %s",
			want.path, perm, fixCommand, want.remedy)
	case excess == 0 && !wrongGroup || want.mode&0o004 != 0: // world-readable by design
		return accessOK, ""
	case want.sensitivity == holdsPassword:
		return accessRepair, fmt.Sprintf("%s could be read by others (mode %04o, group %d), who may know the password in it: "+
			"run pgha rotate passwords",
			want.path, perm, have.gid)
	}
	return accessRepair, fmt.Sprintf("%s could be read by others (mode %04o, group %d)", want.path, perm, have.gid)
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

// accessRules returns the rules for the daemon's paths, with directories before their contents.
func accessRules(p config.Paths, role cluster.NodeRole, keys pki.Dir, owners Owners) []accessRule {
	out := []accessRule{
		{path: p.Etc, dir: true, mode: 0o755}, {path: p.Lib, dir: true, mode: 0o711}, {path: p.Run, dir: true, mode: 0o711},
		{path: p.Log, dir: true, mode: 0o755}, {path: p.PKI(), dir: true, mode: 0o711}, {path: p.Etcd(), dir: true, mode: 0o700},
		{path: p.Snapshots(), dir: true, mode: 0o700},
		{path: p.Config(), mode: 0o644}, {path: keys.CAPath(), mode: 0o644},
	}
	for _, path := range []string{p.State(), p.Roster(), p.Events(), p.Trial(), p.Generation(), p.Known(), p.Marks(), p.Notifications()} {
		out = append(out, accessRule{path: path, mode: 0o600})
	}
	for _, r := range role.Roles() {
		o := keys.Owners[r]
		out = append(out,
			accessRule{path: keys.BundlePath(r), mode: 0o600, uid: o.UID, gid: o.GID, sensitivity: holdsKey, remedy: "pgha cert renew"})
	}
	if role != cluster.RoleData {
		return out
	}
	pg, ha := int(owners.Postgres.GID), int(owners.HAProxy.GID)
	return append(out,
		accessRule{path: p.SealingKey(), mode: 0o600, sensitivity: holdsKey,
			remedy: "pgha rotate passwords and pgha rotate ca, because this key decrypts both"},
		// These files are encrypted and useless without that key.
		accessRule{path: p.SealedCAKey(), mode: 0o600}, accessRule{path: p.Secrets(), mode: 0o600},
		accessRule{path: keys.BundlePath(pki.RolePooler), mode: 0o600, sensitivity: holdsKey, remedy: "pgha cert renew"},
		accessRule{path: p.StatsPassword(), mode: 0o600, sensitivity: holdsPassword},
		accessRule{path: p.PatroniDir(), dir: true, mode: 0o750, gid: pg},
		accessRule{path: p.PatroniYML(), mode: 0o640, gid: pg, sensitivity: holdsPassword},
		accessRule{path: p.HAProxyDir(), dir: true, mode: 0o750, gid: ha},
		accessRule{path: p.HAProxyCfg(), mode: 0o640, gid: ha, sensitivity: holdsPassword},
	)
}

// CheckAccess verifies the mode and owner of the daemon's files. It repairs harmless deviations and returns their descriptions.
// Any other deviation is an error.
func CheckAccess(p config.Paths, role cluster.NodeRole, keys pki.Dir, owners Owners) (repaired []string, err error) {
	for _, rule := range accessRules(p, role, keys, owners) {
		st, err := os.Lstat(rule.path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // reported by the code that needs the file
		}
		path := rule.path
		if err == nil && rule.dir && st.Mode()&fs.ModeSymlink != 0 {
			if path, err = resolveTrustedLinks(rule.path); err == nil {
				st, err = os.Lstat(path)
			}
		}
		if err != nil {
			return repaired, fmt.Errorf("check access: %w", err)
		}
		sys, ok := st.Sys().(*syscall.Stat_t)
		if !ok {
			return repaired, fmt.Errorf("check access to %s: cannot determine the owner", rule.path)
		}
		action, text := decideAccess(rule, fileAttrs{st.Mode(), int(sys.Uid), int(sys.Gid)})
		switch action {
		case accessRefuse:
			return repaired, errors.New(text)
		case accessRepair:
			if err := repairAccess(path, rule, sys); err != nil {
				return repaired, fmt.Errorf("%s, and the repair failed: %w: run chown %d:%d %s && chmod %04o %s",
					text, err, rule.uid, rule.gid, path, rule.mode, path)
			}
			repaired = append(repaired, text)
		}
	}
	return repaired, restrictSnapshots(p)
}

// repairAccess sets the mode and owner. It skips an unnecessary chown, which a witness is not permitted to call.
func repairAccess(path string, rule accessRule, have *syscall.Stat_t) error {
	uid, gid := -1, -1
	if int(have.Uid) != rule.uid {
		uid = rule.uid
	}
	if !rule.dir && int(have.Gid) != rule.gid && rule.mode&0o070 != 0 { // a directory's group is the administrator's choice
		gid = rule.gid
	}
	if uid != -1 || gid != -1 {
		if err := os.Lchown(path, uid, gid); err != nil {
			return err
		}
	}
	return os.Chmod(path, rule.mode)
}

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

// restrictSnapshots removes group and world access from snapshot files, such as manual copies.
func restrictSnapshots(p config.Paths) error {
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
