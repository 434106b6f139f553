package pgbackrest

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
)

// words are what pgBackRest says beside its answer.
type words interface {
	io.Writer
	fmt.Stringer
}

// bounded keeps the beginning of what is written to it.
type bounded struct {
	kept bytes.Buffer
	max  int
	cut  bool
}

// Write takes all, and keeps what there is room for.
func (b *bounded) Write(p []byte) (int, error) {
	keep := min(len(p), b.max-b.kept.Len())
	b.cut = b.cut || keep < len(p)
	b.kept.Write(p[:keep])
	return len(p), nil
}

func (b *bounded) String() string { return b.kept.String() }

// copied is a line about a file of a backup or a restore that is done.
var copied = regexp.MustCompile(` DETAIL: .*, ([0-9.]+)%\)`)

// listener tells how far a copy is, and keeps what is no line about a file.
type listener struct {
	progress Progress // may be nil
	others   bounded
	line     []byte // that has no end yet
}

// Write reads the lines that are whole.
func (l *listener) Write(p []byte) (int, error) {
	l.line = append(l.line, p...)
	for {
		line, rest, whole := bytes.Cut(l.line, []byte("\n"))
		if !whole {
			break
		}
		l.hear(string(line))
		l.line = rest
	}
	if len(l.line) > maxWords { // no line is as long
		l.hear(string(l.line))
		l.line = nil
	}
	return len(p), nil
}

func (l *listener) hear(line string) {
	if !strings.Contains(line, " DETAIL: ") {
		_, _ = l.others.Write([]byte(line + "\n")) // cannot fail
		return
	}
	if m := copied.FindStringSubmatch(line); m != nil && l.progress != nil {
		if percent, err := strconv.ParseFloat(m[1], 64); err == nil {
			l.progress(percent / 100)
		}
	}
}

func (l *listener) String() string { return l.others.String() + string(l.line) }
