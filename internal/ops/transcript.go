package ops

import (
	"slices"
	"sync"

	"pgha/api"
)

const (
	// maxLines limits the steps that a running operation keeps in memory. With a line of progress each, they cover a day.
	maxLines = 10000
	// maxLinesPerRead keeps an answer to another node small.
	maxLinesPerRead = 200
)

// transcript holds the steps of an operation, so that a reader that is slow or gone never blocks the operation.
type transcript struct {
	mu      sync.Mutex
	lines   []api.OperationLine
	dropped int
	end     *api.OperationLine // nil while the operation runs
	changed chan struct{}      // nil unless a reader waits
}

// excerpt is a part of a transcript.
type excerpt struct {
	Lines []api.OperationLine `json:"lines,omitempty"`
	Next  int                 `json:"next"`          // the number of the line that follows
	End   *api.OperationLine  `json:"end,omitempty"` // set if no line follows
}

// add appends a step, or the last line.
func (t *transcript) add(line api.OperationLine) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if line.Done {
		t.end = &line
	} else {
		t.lines = append(t.lines, line)
	}
	if len(t.lines) > maxLines {
		t.lines = t.lines[1:]
		t.dropped++
	}
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}

// read returns lines from the given number on, and a channel that the next line closes.
func (t *transcript) read(from int) (excerpt, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := min(max(from-t.dropped, 0), len(t.lines))
	last := min(first+maxLinesPerRead, len(t.lines))
	e := excerpt{Lines: slices.Clone(t.lines[first:last]), Next: t.dropped + last}
	if last == len(t.lines) {
		e.End = t.end
	}
	if t.changed == nil {
		t.changed = make(chan struct{})
	}
	return e, t.changed
}
