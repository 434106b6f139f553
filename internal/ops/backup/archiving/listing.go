package archiving

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// walListing is the content of pg_wal at one time.
type walListing struct {
	walDir, statusDir string
	present           []string // the files in walDir
	marks             []string // the files in statusDir, such as NAME.ready and NAME.done
}

func listWAL(dataDir string) (listing walListing, err error) {
	listing.walDir = filepath.Join(dataDir, "pg_wal")
	listing.statusDir = filepath.Join(listing.walDir, "archive_status")
	listing.present, err = ListTrimSuffix(listing.walDir, "")
	if err != nil {
		return walListing{}, err
	}
	listing.marks, err = ListTrimSuffix(listing.statusDir, "")
	return listing, err
}

// ListTrimSuffix returns the file names in dir that end with suffix, without the suffix.
func ListTrimSuffix(dir, suffix string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return trimSuffix(names, suffix), nil
}

// trimSuffix returns the names that end with suffix, without the suffix.
func trimSuffix(names []string, suffix string) (out []string) {
	for _, name := range names {
		if trimmed, ok := strings.CutSuffix(name, suffix); ok {
			out = append(out, trimmed)
		}
	}
	return out
}
