package restore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"pgha/internal/base/fsx"
)

// Result describes a complete and verified restored database.
type Result struct {
	Timeline  uint32    `json:"timeline"`
	Newest    time.Time `json:"newest,omitzero"` // the last commit; zero if unknown
	Databases int       `json:"databases"`
	Size      int64     `json:"size"`
	Warning   string    `json:"warning,omitempty"`
	Notes     string    `json:"notes,omitempty"` // for the operator, one per line
}

// report prints the warning and the notes.
func (r Result) report(printf func(format string, args ...any)) {
	reportWarning(printf, r.Warning)
	for note := range strings.Lines(r.Notes) {
		printf("%s", strings.TrimSpace(note))
	}
}

// markerFile identifies the operation that restored a data directory. It is written when the data is complete.
const markerFile = "pgha.restored"

// marker is the content of markerFile.
type marker struct {
	ID string `json:"id"`
	Result
}

// readMarker reads a data directory's marker. ok reports whether operation id wrote it.
func readMarker(dir, id string) (m marker, ok bool, err error) {
	err = fsx.ReadJSON(filepath.Join(dir, markerFile), &m)
	// An interrupted copy or rewind may have truncated the marker of an earlier restore.
	if errors.Is(err, fs.ErrNotExist) || errors.As(err, new(*json.SyntaxError)) {
		return marker{}, false, nil
	}
	return m, err == nil && m.ID == id, err
}

// writeMarker records that operation id has completed the data.
func (w Workspace) writeMarker(id string, out Result) error {
	data, err := json.Marshal(marker{id, out})
	if err != nil {
		return fmt.Errorf("encode the mark of restored data: %w", err)
	}
	return fsx.WriteFile(filepath.Join(w.dataDir(), markerFile), data, 0o600, w.UID, w.GID)
}
