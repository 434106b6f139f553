package config

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
)

// A node keeps a spare copy of each file that it cannot make again, on the same disk. That protects against a deleted or truncated
// file. It cannot hide a rollback of the disk, which rolls back the spares too.

// ReadSpare returns the spare copy of a file, or nil if there is none that only its owner, this user, could have written.
func (p Paths) ReadSpare(path string) []byte {
	st, err := os.Lstat(p.SpareOf(path))
	if err != nil || !isPrivateFile(st) {
		return nil
	}
	data, err := os.ReadFile(p.SpareOf(path))
	if err != nil || len(data) == 0 {
		return nil
	}
	return data
}

func isPrivateFile(st fs.FileInfo) bool {
	sys, ok := st.Sys().(*syscall.Stat_t)
	return ok && int(sys.Uid) == os.Geteuid() && st.Mode().IsRegular() && st.Mode().Perm()&0o077 == 0
}

// UpdateSpare copies a file that was just written to its spare, if the node has spares. After a failure it deletes the spare, because
// an outdated one could bring back an old generation or an exposed key. The check of the next start makes a new one.
func (p Paths) UpdateSpare(path string) {
	data, err := os.ReadFile(path)
	if err == nil {
		err = fsx.WriteFile(p.SpareOf(path), data, 0o600, fsx.KeepOwner, fsx.KeepOwner)
	}
	if err != nil {
		_ = os.Remove(p.SpareOf(path)) // there may be none
	}
}

// UpdateSpareOfMarks is like [Paths.UpdateSpare], but does not sync, because the marks change every few seconds. An outdated spare can
// only take the node out of service.
func (p Paths) UpdateSpareOfMarks() {
	path := p.Marks()
	data, err := os.ReadFile(path)
	if err != nil {
		return
	}
	spare, err := os.OpenFile(p.SpareOf(path), os.O_WRONLY|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return
	}
	defer func() { _ = spare.Close() }()
	if _, err := spare.Write(data); err == nil {
		_ = spare.Truncate(int64(len(data)))
	}
}

// RejoinCommand is the command of [WithRejoinRemedy].
const RejoinCommand = "pgha reset --force"

// WithRejoinRemedy adds the way forward to an error about a file that has no spare. The only data node gets no command, because a reset
// would end the cluster.
func WithRejoinRemedy(p Paths, node string, err error) error {
	members, _ := CachedMembers(p) // may be lost too
	isOtherDataNode := func(m cluster.Member) bool { return m.Role == cluster.RoleData && m.Name != node }
	if len(members) > 0 && !slices.ContainsFunc(members, isOtherDataNode) {
		return fmt.Errorf("%w; there is no spare copy and no other data node: restore it from a backup of this host", err)
	}
	// The status of other nodes shows this text too.
	const text = "%w; there is no spare copy, so %[2]s must join again. If another node is the primary, first move the data aside on %[2]s"
	return remedy.With(fmt.Errorf(text, err, cmp.Or(node, "this host")), RejoinCommand)
}
