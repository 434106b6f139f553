package install

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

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
	remedy      string      // how to rotate the key
	needs       fs.FileMode // the permissions without which a child process fails
	// alwaysRepair is for files that the daemon writes again, or whose content gives no control over it.
	alwaysRepair bool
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
	accessRefuse  // until the operator has confirmed the repair
	accessReplace // no repair is possible
)

// Permission bits.
const (
	groupBits  fs.FileMode = 0o070
	groupWrite fs.FileMode = 0o020
	otherBits  fs.FileMode = 0o007
	otherRead  fs.FileMode = 0o004
	otherWrite fs.FileMode = 0o002
)

const rootGID = 0

// deviations are the ways in which a path's attributes differ from its rule. "Others" are users whom the rule does not give that access.
type deviations struct {
	wrongType      bool
	wrongOwner     bool
	modeTooWide    bool
	openToOthers   bool // through the mode or through a wrong group
	othersCanWrite bool
	involvesGroup  bool // any group has access, even root's, or the group is not the rule's
	tooStrict      bool // for a child process
}

func (r accessRule) compare(have fileAttrs) deviations {
	perm := have.mode.Perm()
	wrongGroup := have.gid != r.gid
	// granted is the access of all users but the owner. Root's group is trusted like root.
	granted := perm & otherBits
	if have.gid != rootGID {
		granted |= perm & groupBits
	}
	excess := granted &^ r.mode
	// exposed is the access that the rule does not intend: excess bits, and all that a wrong group may do.
	exposed := excess
	if wrongGroup {
		exposed |= granted & groupBits
	}
	return deviations{
		wrongType:      (r.dir && !have.mode.IsDir()) || (!r.dir && !have.mode.IsRegular()),
		wrongOwner:     have.uid != r.uid,
		modeTooWide:    excess != 0,
		openToOthers:   exposed != 0,
		othersCanWrite: exposed&(groupWrite|otherWrite) != 0,
		involvesGroup:  wrongGroup || perm&groupBits != 0,
		tooStrict:      r.needs&^perm != 0 || (wrongGroup && r.needs&groupBits != 0),
	}
}

func (r accessRule) isPublic() bool { return r.mode&otherRead != 0 }

// decideAccess compares a path's attributes with its rule. The text describes the violation, in words that follow the path.
func decideAccess(want accessRule, have fileAttrs) (accessAction, string) {
	d := want.compare(have)
	perm := have.mode.Perm()
	found := fmt.Sprintf("had mode %04o and belonged to %d:%d", perm, have.uid, have.gid)
	wasReadable := fmt.Sprintf("could be read by others (mode %04o, group %d)", perm, have.gid)
	neverRefused := want.dir || want.alwaysRepair
	switch {
	case d.wrongType && want.alwaysRepair: // chmod cannot repair a type, and such a path never stops the daemon
		return accessOK, ""
	case d.wrongType:
		return accessReplace, "is a " + fileKind(have.mode)
	case neverRefused && (d.modeTooWide || d.wrongOwner || d.tooStrict):
		return accessRepair, found
	case neverRefused:
		return accessOK, ""
	case d.wrongOwner:
		return accessRefuse, fmt.Sprintf("can be changed by the owner, user %d", have.uid)
	case d.othersCanWrite:
		return accessRefuse, fmt.Sprintf("can be changed by others (mode %04o)", perm)
	case d.openToOthers && want.sensitivity == holdsKey:
		return accessRefuse, fmt.Sprintf("can be read by others (mode %04o)", perm)
	case d.openToOthers && want.sensitivity == holdsPassword:
		return accessRepair, wasReadable + ", who may know the password in it: run pgha rotate passwords"
	case d.tooStrict, d.involvesGroup && want.sensitivity == holdsKey: // package pki refuses a key with any group access
		return accessRepair, found
	case d.openToOthers && !want.isPublic():
		return accessRepair, wasReadable
	}
	return accessOK, ""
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
		{path: p.Etc, dir: true, mode: 0o755}, {path: p.Lib, dir: true, mode: 0o711, needs: 0o001}, {path: p.Run, dir: true, mode: 0o711},
		{path: p.Log, dir: true, mode: 0o755}, {path: p.PKI(), dir: true, mode: 0o711, needs: 0o001},
		{path: p.Etcd(), dir: true, mode: 0o700}, {path: p.Snapshots(), dir: true, mode: 0o700},
		{path: p.Config(), mode: 0o644}, {path: keys.CAPath(), mode: 0o644, needs: 0o004},
	}
	for _, path := range []string{p.State(), p.Roster(), p.Events(), p.Trial(), p.Generation(), p.Known(), p.Marks(), p.Notifications()} {
		out = append(out, accessRule{path: path, mode: 0o600})
	}
	for _, r := range role.Roles() {
		o := keys.Owners[r]
		out = append(out,
			accessRule{path: keys.BundlePath(r), mode: 0o600, uid: o.UID, gid: o.GID, needs: 0o400,
				sensitivity: holdsKey, remedy: "pgha cert renew"})
	}
	out = appendUnlisted(out, accessRule{path: filepath.Join(p.Lib, "*.json"), mode: 0o600})
	if role != cluster.RoleData {
		return out
	}
	pg, ha := int(owners.Postgres.GID), int(owners.HAProxy.GID)
	out = append(out,
		accessRule{path: p.SealingKey(), mode: 0o600, sensitivity: holdsKey,
			remedy: "pgha rotate passwords and pgha rotate ca"}, // this key decrypts both
		// These files are encrypted and useless without that key.
		accessRule{path: p.SealedCAKey(), mode: 0o600}, accessRule{path: p.Secrets(), mode: 0o600},
		accessRule{path: keys.BundlePath(pki.RolePooler), mode: 0o600, sensitivity: holdsKey, remedy: "pgha cert renew"},
		accessRule{path: p.StatsPassword(), mode: 0o600, sensitivity: holdsPassword},
		accessRule{path: p.PatroniDir(), dir: true, mode: 0o750, gid: pg, needs: 0o050},
		accessRule{path: p.PatroniYML(), mode: 0o640, gid: pg, needs: 0o040, sensitivity: holdsPassword},
		accessRule{path: p.HAProxyDir(), dir: true, mode: 0o750, gid: ha, needs: 0o050},
		accessRule{path: p.HAProxyCfg(), mode: 0o640, gid: ha, needs: 0o040, sensitivity: holdsPassword},
	)
	return appendUnlisted(out,
		accessRule{path: keys.BundlePath(pki.RoleServer), mode: 0o600, uid: int(owners.Postgres.UID), gid: pg, needs: 0o400},
		accessRule{path: filepath.Join(p.PKI(), "*.crt"), mode: 0o644, needs: 0o004},
		accessRule{path: filepath.Join(p.PatroniDir(), "*.py"), mode: 0o644, needs: 0o004},
		accessRule{path: filepath.Join(p.Lib, "postgres"), dir: true, mode: 0o755, needs: 0o001},
		accessRule{path: filepath.Join(p.Lib, "postgres", "[0-9][0-9]"), dir: true, mode: 0o750,
			uid: int(owners.Postgres.UID), needs: 0o700},
		accessRule{path: p.DataMounts(), mode: 0o644, needs: 0o004},
		accessRule{path: p.Backup(), dir: true, mode: 0o750, gid: pg, needs: 0o050},
		accessRule{path: p.BackupConf(), mode: 0o640, gid: pg, needs: 0o040},
		accessRule{path: p.BackupConnect(), mode: 0o755, gid: pg, needs: 0o050},
		accessRule{path: p.BackupSettings(), mode: 0o600},
	)
}

// appendUnlisted adds a rule that never refuses for each path that matches a pattern and has no rule yet.
func appendUnlisted(rules []accessRule, patterns ...accessRule) []accessRule {
	for _, rule := range patterns {
		paths, _ := filepath.Glob(rule.path) // the pattern is valid
		for _, path := range paths {
			if !slices.ContainsFunc(rules, func(r accessRule) bool { return r.path == path }) {
				rule.path, rule.alwaysRepair = path, true
				rules = append(rules, rule)
			}
		}
	}
	return rules
}
