package install

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// A file that is missing or empty is lost, and the daemon restores it from its spare. A file with wrong contents is damaged. It may be
// the operator's work, so only [Fix] replaces it, and keeps it.

// RestoreIdentity makes the node's configuration and state readable, and restores them if they are lost. It describes its repairs, and
// leaves failures to [CheckStart]. A start calls it before it reads either file.
func RestoreIdentity(p config.Paths) (repaired []string) {
	rules := identityFiles(p)
	repaired = applyRules(slices.DeleteFunc(slices.Clone(rules), isUsableByOwner), accessRepair).repaired
	restored, _ := restoreLost(p, rules)
	return append(repaired, restored...)
}

// isUsableByOwner is also true for a path that does not exist.
func isUsableByOwner(rule accessRule) bool {
	st, err := os.Stat(rule.path)
	return errors.Is(err, fs.ErrNotExist) || err == nil && rule.ownerNeeds()&^st.Mode().Perm() == 0
}

// describeLoss returns "missing", "empty", or "" for a file that is neither.
func describeLoss(path string) string {
	st, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "missing"
	case err == nil && st.Mode().IsRegular() && st.Size() == 0:
		return "empty"
	}
	return ""
}

// restoreLost restores the lost files that have a spare, and removes the empty files that a node can do without.
func restoreLost(p config.Paths, rules []accessRule) (repaired []string, failures []error) {
	for _, rule := range rules {
		loss := describeLoss(rule.path)
		switch {
		case rule.ifLost == Discarded && loss == "empty":
			if os.Remove(rule.path) == nil {
				repaired = append(repaired, rule.path+" was empty")
			}
		case loss != "" && hasOtherSpare(p, rule):
			if err := restoreSpare(p, rule); err != nil {
				failures = append(failures, err)
				continue
			}
			repaired = append(repaired, rule.path+" was "+loss+", but had a spare copy")
		}
	}
	return repaired, failures
}

// hasOtherSpare reports whether a file has a spare with other contents.
func hasOtherSpare(p config.Paths, rule accessRule) bool {
	if rule.ifLost != FromSpare {
		return false
	}
	spare := p.ReadSpare(rule.path)
	current, _ := os.ReadFile(rule.path) // an unreadable file differs
	return spare != nil && !bytes.Equal(spare, current)
}

// restoreSpare replaces a file with its spare. It keeps a file that is not empty under another name.
func restoreSpare(p config.Paths, rule accessRule) error {
	spare := p.ReadSpare(rule.path)
	if spare == nil {
		return fmt.Errorf("restore %s: its spare copy is gone", rule.path)
	}
	var err error
	if describeLoss(filepath.Dir(rule.path)) == "missing" {
		err = config.MakeDirs(p)
	}
	if err == nil && describeLoss(rule.path) == "" {
		err = os.Rename(rule.path, rule.path+".replaced-"+time.Now().UTC().Format("20060102T150405"))
	}
	uid, gid := rule.uid, rule.gid
	if uid == 0 { // a witness is not permitted to call chown
		uid, gid = fsx.KeepOwner, fsx.KeepOwner
	}
	if err == nil {
		err = fsx.WriteFile(rule.path, spare, rule.mode, uid, gid)
	}
	if err != nil {
		return fmt.Errorf("restore %s from its spare copy: %w", rule.path, err)
	}
	return nil
}

// saveSpares updates the spares of a node whose files have passed the check. A failure, as on a full disk, must not stop the node, and
// the next check tries again.
func (f nodeFiles) saveSpares() {
	if describeLoss(f.paths.Spares()) == "missing" && fsx.MakeDir(f.paths.Spares(), 0o700, fsx.KeepOwner, fsx.KeepOwner) != nil {
		return
	}
	for _, rule := range f.rules() {
		if rule.ifLost != FromSpare {
			continue
		}
		data, err := os.ReadFile(rule.path)
		switch {
		case err != nil || len(data) == 0:
		case rule.sensitivity == holdsKey && !isSameFileSystem(f.paths.PKI(), f.paths.Spares()):
			_ = os.Remove(f.paths.SpareOf(rule.path)) // the operator may have moved the keys to an encrypted disk
		case !bytes.Equal(data, f.paths.ReadSpare(rule.path)) && f.deservesSpare(rule):
			_ = fsx.WriteFile(f.paths.SpareOf(rule.path), data, 0o600, fsx.KeepOwner, fsx.KeepOwner)
		}
	}
}

// deservesSpare checks the contents that a start does not depend on, so that they cannot ruin a good spare.
func (f nodeFiles) deservesSpare(rule accessRule) bool {
	switch rule.path {
	case f.paths.Roster():
		return checkJSON(rule.path) == nil
	case f.paths.Units():
		return fsx.ReadJSON(rule.path, new([]any)) == nil
	case f.paths.SealingKey(), f.paths.SealedCAKey():
		return canDecrypt(f, f.paths.SealedCAKey(), cluster.DecryptCAKey)
	case f.paths.Secrets():
		return canDecrypt(f, rule.path, cluster.DecryptSecrets)
	}
	return true
}

func canDecrypt[T any](f nodeFiles, path string, decrypt func(cluster.SealingKey, string, []byte) (T, error)) bool {
	key, keyErr := cluster.LoadSealingKey(f.paths.SealingKey())
	sealed, readErr := os.ReadFile(path)
	if keyErr != nil || readErr != nil {
		return false
	}
	_, err := decrypt(key, f.state.ClusterID, sealed)
	return err == nil
}

func isSameFileSystem(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev == second.Dev
}
