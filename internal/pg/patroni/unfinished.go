package patroni

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
)

// A power cut keeps an arbitrary part of the unsynced writes, so the files of a data directory cannot show that it is complete.
// Each operation that fills or deletes one therefore syncs the marker DIR.unfinished before its first write, and removes it after its
// last sync. If the parent directory cannot take the file, an extended attribute of DIR replaces it.
//
// A marker can outlive its data: an operator puts another directory in its place, or pgha 0.4.0 repeats the operation. So it counts
// only until Patroni has started the data. postmaster.opts shows that: an operation deletes this file first, and no tool copies it.
//
// assets/launcher/pgha_unfinished.py has the same rule.

// Operation names the work on a data directory in its marker. The launcher also marks initdb and pg_basebackup.
type Operation string

// The operations that the daemon marks or infers.
const (
	OperationRestore  Operation = "restore"
	OperationUpgrade  Operation = "pg_upgrade"
	OperationDeletion Operation = "deletion"
	OperationRewind   Operation = "pg_rewind"
	operationUnknown  Operation = "operation"
	// OperationReplay is the launcher's mark on a crashed standby that would get a copied database wrong if it started again.
	OperationReplay Operation = "replay"
)

const (
	unfinishedSuffix    = ".unfinished"
	unfinishedAttribute = "user.pgha.unfinished"
	// rewindMarker in the data directory has the start time of a rewind. It is the only marker that pgha 0.4.0 writes and reads.
	rewindMarker = "pgha_rewind_started"
)

// operationName limits the text of a marker, which the user postgres controls.
var operationName = regexp.MustCompile(`^\w{1,32}`)

func markerPath(dir string) string { return filepath.Clean(dir) + unfinishedSuffix }

// Err returns the reason why data that the operation has not finished is unusable, or nil for the zero value.
func (o Operation) Err() error {
	if o == "" {
		return nil
	}
	return fmt.Errorf("an unfinished %s has left the data inconsistent", o)
}

// pendingOperation returns the operation that has left the files in dir unfinished, or "".
func pendingOperation(dir string) Operation {
	if operation := readMarker(dir); operation != "" && !wasStartedByPatroni(dir) {
		return operation
	}
	if isHalfRewound(dir) {
		return OperationRewind
	}
	return ""
}

func readMarker(dir string) Operation {
	text, err := fsx.ReadFile(markerPath(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return readAttribute(dir)
	}
	return cmp.Or(Operation(operationName.Find(text)), operationUnknown)
}

func readAttribute(dir string) Operation {
	text := make([]byte, 64)
	size, err := unix.Getxattr(dir, unfinishedAttribute, text)
	if err != nil {
		return ""
	}
	return Operation(operationName.Find(text[:size]))
}

func writeAttribute(dir string, operation Operation) error {
	return applyAndSync(dir, func(fd int) error { return unix.Fsetxattr(fd, unfinishedAttribute, []byte(operation), 0) })
}

// wasStartedByPatroni looks for an option that the temporary servers of a restore and of pg_upgrade lack.
func wasStartedByPatroni(dir string) bool {
	options, err := fsx.ReadFile(filepath.Join(dir, "postmaster.opts"))
	return err == nil && strings.Contains(string(options), `"--cluster_name=`)
}

// isHalfRewound reports whether pg_rewind has changed the relation maps, which precede all pages and WAL.
func isHalfRewound(dir string) bool {
	marker, err := os.Lstat(filepath.Join(dir, rewindMarker))
	if err != nil {
		return false
	}
	relationMaps, _ := fs.Glob(os.DirFS(dir), "base/*/pg_filenode.map") // the pattern is valid
	for _, name := range relationMaps {
		if info, err := os.Lstat(filepath.Join(dir, name)); err == nil && info.ModTime().After(marker.ModTime()) {
			return true
		}
	}
	return false
}

// MarkUnfinished precedes an operation's first write to dir, which need not exist. PostgreSQL must be stopped.
func MarkUnfinished(dir string, operation Operation) error {
	if err := fsx.RemoveDurably(filepath.Join(dir, "postmaster.opts")); err != nil {
		return fmt.Errorf("mark the data as unfinished: %w", err)
	}
	if hasForeignParent(dir) && writeAttribute(dir, operation) == nil {
		return nil
	}
	err := fsx.WriteFile(markerPath(dir), []byte(operation+"\n"), 0o644, fsx.KeepOwner, fsx.KeepOwner)
	if err != nil && writeAttribute(dir, operation) != nil {
		return fmt.Errorf("mark the data as unfinished: %w", err)
	}
	return nil
}

// hasForeignParent reports whether the launcher, which runs as the owner of dir, may be unable to remove a file beside it.
func hasForeignParent(dir string) bool {
	owner, err := fsx.OwnerOf(dir)
	parentOwner, parentErr := fsx.OwnerOf(filepath.Dir(filepath.Clean(dir)))
	return err == nil && parentErr == nil && owner != parentOwner
}

// MarkFinished follows an operation's last write. It syncs the file systems of the data, its WAL and its tablespaces, and then
// removes the marker.
func MarkFinished(dir string) error {
	tablespaces, _ := fs.Glob(os.DirFS(dir), "pg_tblspc/*") // the pattern is valid
	for _, name := range append(tablespaces, "pg_wal", ".") {
		if err := applyAndSync(filepath.Join(dir, name), unix.Syncfs); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("sync the data in %s: %w", filepath.Join(dir, name), err)
		}
	}
	if readAttribute(dir) != "" {
		if err := applyAndSync(dir, func(fd int) error { return unix.Fremovexattr(fd, unfinishedAttribute) }); err != nil {
			return fmt.Errorf("mark the data in %s as finished: %w", dir, err)
		}
	}
	return fsx.RemoveDurably(markerPath(dir))
}

// applyAndSync calls apply with a descriptor of dir, and syncs the directory.
func applyAndSync(dir string, apply func(fd int) error) error {
	f, err := fsx.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(apply(int(f.Fd())), f.Sync(), f.Close())
}

// MoveDataDir renames a data directory to an unused path, durably. Unfinished data stays marked if its file system has extended
// attributes, and finished data does not inherit the marker of a predecessor.
func MoveDataDir(from, to string) error {
	if operation := pendingOperation(from); operation != "" {
		_ = writeAttribute(from, operation) // pgha moves unfinished data only out of service
	}
	if err := fsx.RemoveDurably(markerPath(to)); err != nil {
		return err
	}
	if err := fsx.Rename(from, to); err != nil {
		return err
	}
	if err := errors.Join(fsx.SyncDir(filepath.Dir(from)), fsx.SyncDir(filepath.Dir(to))); err != nil {
		return err
	}
	return fsx.RemoveDurably(markerPath(from))
}

// DeleteData calls remove, which deletes the data in dir, so that an interruption leaves nothing that can be started.
func DeleteData(dir string, remove func() error) error {
	_ = MarkUnfinished(dir, OperationDeletion) // a deletion is the remedy for a full disk, and nothing starts without pg_control
	if err := fsx.RemoveDurably(filepath.Join(dir, "global", "pg_control")); err != nil {
		return err
	}
	if err := remove(); err != nil {
		return err
	}
	return MarkFinished(dir)
}
