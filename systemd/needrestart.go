package systemd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
)

// NeedrestartPath is the file that keeps needrestart, which Debian and Ubuntu run after package upgrades, from restarting pgha
// and its managed processes.
const NeedrestartPath = "/etc/needrestart/conf.d/pgha.conf"

// NeedrestartText is the content of NeedrestartPath.
const NeedrestartText = needrestartConfig

const needrestartConfig = `# Written by pgha; pgha reset removes it.
# An upgrade of a package must not restart the database behind the cluster's
# back. pgha status says what waits for a restart, and pgha upgrade postgres
# restarts it, one node after the other.
push(@{$nrconf{blacklist_rc}}, qr(^pgha), qr(^postgresql), qr(^patroni), qr(^haproxy));
`

// KeepNeedrestartAway writes NeedrestartPath, even without needrestart, which may be installed later. It is idempotent.
func KeepNeedrestartAway() error { return writeNeedrestartConfig(NeedrestartPath) }

// NeedrestartKept reports whether NeedrestartPath exists and matches NeedrestartText.
func NeedrestartKept() bool {
	text, err := os.ReadFile(NeedrestartPath)
	return err == nil && string(text) == needrestartConfig
}

func writeNeedrestartConfig(path string) error {
	old, err := os.ReadFile(path)
	if err == nil && string(old) == needrestartConfig {
		return nil
	}
	err = os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = fsx.WriteFile(path, []byte(needrestartConfig), 0o644, fsx.KeepOwner, fsx.KeepOwner)
	}
	if err != nil {
		return fmt.Errorf("write needrestart exclusions: %w", err)
	}
	return nil
}

// LetNeedrestart removes NeedrestartPath. A missing file is not an error.
func LetNeedrestart() error { return removeNeedrestartConfig(NeedrestartPath) }

func removeNeedrestartConfig(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove needrestart exclusions: %w", err)
	}
	// These fail harmlessly if needrestart has its own files in the directories.
	_ = os.Remove(filepath.Dir(path))
	_ = os.Remove(filepath.Dir(filepath.Dir(path)))
	return nil
}
