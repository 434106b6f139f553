package pgbackrest

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"pgha/internal/base/run"
)

// logBuffer collects pgBackRest's log messages.
type logBuffer interface {
	io.Writer
	fmt.Stringer
}

// fileCopiedRE matches the log line for a file that was backed up or restored.
var fileCopiedRE = regexp.MustCompile(` DETAIL: .*, ([0-9.]+)%\)`)

// progressWriter reports progress from DETAIL lines and retains all other lines.
type progressWriter struct {
	progress Progress // may be nil
	log      run.Buffer
	partial  []byte // unterminated line
}

// Write processes complete lines.
func (w *progressWriter) Write(p []byte) (int, error) {
	w.partial = append(w.partial, p...)
	for {
		line, rest, complete := bytes.Cut(w.partial, []byte("\n"))
		if !complete {
			break
		}
		w.handleLine(string(line))
		w.partial = rest
	}
	if len(w.partial) > maxLogBytes { // longer than any real line
		w.handleLine(string(w.partial))
		w.partial = nil
	}
	return len(p), nil
}

func (w *progressWriter) handleLine(line string) {
	if !strings.Contains(line, " DETAIL: ") {
		_, _ = w.log.Write([]byte(line + "\n")) // cannot fail
		return
	}
	if m := fileCopiedRE.FindStringSubmatch(line); m != nil && w.progress != nil {
		if percent, err := strconv.ParseFloat(m[1], 64); err == nil {
			w.progress(percent / 100)
		}
	}
}

func (w *progressWriter) String() string { return w.log.String() + string(w.partial) }
