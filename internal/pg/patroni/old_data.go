package patroni

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/internal/base/fsx"
)

// A former data directory has the name of the data directory, one of these suffixes, and a time.
const (
	asideSuffix  = ".aside-"
	failedSuffix = ".failed-"
)

// keptMarker is the file with which [OldData.MarkKept] and assets/launcher/pgha_rewind.py mark old data that the primary may lack.
const keptMarker = "pgha_kept"

// AsideName returns the name, without its parent, to which the data directory dir is moved at time t.
func AsideName(dir string, t time.Time) string {
	return filepath.Base(oldDataPath(dir, asideSuffix, t))
}

func oldDataPath(dir, suffix string, t time.Time) string {
	return filepath.Clean(dir) + suffix + t.UTC().Format("20060102T150405")
}

// OldData is the path of a former data directory, which Patroni or pgha has moved aside.
type OldData string

// ListOldData returns the former versions of the data directory dir, by name. It ignores errors, because the list is only advice.
func ListOldData(dir string) (found []OldData) {
	if dir == "" {
		return nil
	}
	parent, name := filepath.Split(filepath.Clean(dir))
	entries, _ := os.ReadDir(parent)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), name+asideSuffix) || strings.HasPrefix(e.Name(), name+failedSuffix) {
			found = append(found, OldData(filepath.Join(parent, e.Name())))
		}
	}
	return found
}

// MarkKept records that the primary may lack some of the data.
func (d OldData) MarkKept() error {
	return fsx.WriteFile(filepath.Join(string(d), keptMarker), nil, 0o600, fsx.KeepOwner, fsx.KeepOwner)
}

// IsMarkedKept reports whether the primary may lack some of the data.
func (d OldData) IsMarkedKept() bool {
	_, err := os.Lstat(filepath.Join(string(d), keptMarker))
	return err == nil
}

// MayBeOnlyCopy reports whether no remedy may advise deleting the data. That includes a directory that has lost a part, because its
// WAL was never compared with the primary's. A failed bootstrap or rewind is expected to leave incomplete data.
func (d OldData) MayBeOnlyCopy() bool {
	if strings.Contains(filepath.Base(string(d)), failedSuffix) {
		return false
	}
	if d.IsMarkedKept() {
		return true
	}
	info, err := InspectDataDir(string(d))
	return err != nil || info.Lacks != ""
}
