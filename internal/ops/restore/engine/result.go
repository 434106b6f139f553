package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/ops/restore/message"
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

// Report prints the warning and the notes.
func (r Result) Report(printf func(format string, args ...any)) {
	message.ReportWarning(printf, r.Warning)
	for note := range strings.Lines(r.Notes) {
		printf("%s", strings.TrimSpace(note))
	}
}

// MarkerFile identifies the operation that restored a data directory. It is written when the data is complete.
const MarkerFile = "pgha.restored"

// marker is the content of MarkerFile.
type marker struct {
	ID string `json:"id"`
	Result
}

// ReadMarker reads a data directory's marker. ok reports whether operation id wrote it.
func ReadMarker(dir, id string) (m marker, ok bool, err error) {
	err = fsx.ReadJSON(filepath.Join(dir, MarkerFile), &m)
	// An interrupted copy or rewind may have truncated the marker of an earlier restore.
	if errors.Is(err, fs.ErrNotExist) || errors.As(err, new(*json.SyntaxError)) {
		return marker{}, false, nil
	}
	return m, err == nil && m.ID == id, err
}

// WriteMarker records that operation id has completed the data.
func (w Workspace) WriteMarker(id string, out Result) error {
	data, err := json.Marshal(marker{id, out})
	if err != nil {
		return fmt.Errorf("encode the mark of restored data: %w", err)
	}
	return fsx.WriteFile(filepath.Join(w.DataDir(), MarkerFile), data, 0o600, w.UID, w.GID)
}
