package install

import (
	"fmt"
	"io/fs"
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
	// ownerOnly is for logs, whose owner and readers are the administrator's choice. The owner must be able to write them.
	ownerOnly bool
	ifLost    Recovery
	optional  bool // a healthy node may lack it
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
	tooStrict      bool // for the owner or a child process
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
		tooStrict:      (r.needs|r.ownerNeeds())&^perm != 0 || (wrongGroup && r.needs&groupBits != 0),
	}
}

// ownerNeeds returns the permissions without which the owner fails. On a witness, even root is bound by them.
func (r accessRule) ownerNeeds() fs.FileMode {
	switch {
	case r.dir:
		return 0o700
	case r.ownerOnly:
		return 0o600
	}
	return 0o400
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
	case want.ownerOnly && !d.tooStrict:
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
