package pgbackrest

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Segment is a WAL file, as its name tells it.
type Segment struct {
	Timeline uint32
	Log      uint32 // 4 GB of WAL each
	File     uint32 // in it
}

// DefaultSegmentSize is the size of a WAL file, if initdb was not told another.
const DefaultSegmentSize = 16 << 20

// ParseSegment reads the name of a WAL file.
func ParseSegment(name string) (Segment, error) {
	n, err := strconv.ParseUint(name[:min(8, len(name))], 16, 32)
	m, err2 := strconv.ParseUint(name[min(8, len(name)):], 16, 64)
	if err != nil || err2 != nil || len(name) != 24 {
		return Segment{}, fmt.Errorf("%q is not the name of a WAL file", name)
	}
	return Segment{Timeline: uint32(n), Log: uint32(m >> 32), File: uint32(m)}, nil
}

// String is the file's name.
func (s Segment) String() string { return fmt.Sprintf("%08X%08X%08X", s.Timeline, s.Log, s.File) }

// number counts WAL files from the beginning of all WAL.
func (s Segment) number(size uint64) uint64 { return uint64(s.Log)*perLog(size) + uint64(s.File) }

// segment is the file with a number.
func segment(timeline uint32, number, size uint64) Segment {
	return Segment{Timeline: timeline, Log: uint32(number / perLog(size)), File: uint32(number % perLog(size))}
}

func perLog(size uint64) uint64 { return (1 << 32) / size }

// Fork is where a timeline has left another one.
type Fork struct {
	Parent uint32
	At     uint64 // in the WAL, in bytes
	// Back says that somebody wanted to go there. Else all of the other's WAL was replayed that was
	// there, as by a replica that takes over.
	Back bool
}

// Archive is the WAL that a repository has.
type Archive struct {
	Segments map[Segment]time.Time // when each was stored
	Forks    map[uint32]Fork       // of the timelines whose history file is there
	Begun    map[uint32]time.Time  // when that was stored
}

var (
	storedSegment = regexp.MustCompile(`^(?:[0-9A-F]{16}/)?([0-9A-F]{24})-[0-9a-f]{40}(?:\.[a-z0-9]+)?$`)
	storedHistory = regexp.MustCompile(`^([0-9A-F]{8})\.history$`)
)

// ParseArchive reads the answer of pgBackRest's repo-ls for an archive, as JSON. What
// the history files say is not in it: the forks are empty.
func ParseArchive(list io.Reader) (Archive, error) {
	a := Archive{Segments: map[Segment]time.Time{}, Forks: map[uint32]Fork{}, Begun: map[uint32]time.Time{}}
	// File by file: of a large database the text is many times as long as what is kept of it.
	d := json.NewDecoder(list)
	begin, err := d.Token()
	if err == nil && begin != json.Delim('{') {
		err = fmt.Errorf("it begins with %v", begin)
	}
	for err == nil && d.More() {
		var name json.Token
		var file struct {
			Type string
			Time int64
		}
		if name, err = d.Token(); err == nil {
			err = d.Decode(&file)
		}
		if err == nil && name == "." && file.Type == "file" { // the directory itself is a blob, and pgBackRest lists nothing in it
			return Archive{}, &Error{Verb: "repo-ls", Message: hierarchicalNamespace}
		}
		if err == nil {
			err = a.add(name.(string), time.Unix(file.Time, 0).UTC())
		}
	}
	if err == nil {
		_, err = d.Token() // its end
	}
	if err != nil {
		return Archive{}, fmt.Errorf("read pgBackRest's list of WAL: %w", err)
	}
	return a, nil
}

// add notes a file, if it is WAL or the history of a timeline.
func (a Archive) add(name string, stored time.Time) error {
	if m := storedSegment.FindStringSubmatch(name); m != nil {
		s, err := ParseSegment(m[1])
		if err != nil {
			return err
		}
		a.Segments[s] = stored
	}
	if m := storedHistory.FindStringSubmatch(name); m != nil {
		timeline, err := strconv.ParseUint(m[1], 16, 32)
		if err != nil {
			return fmt.Errorf("read the name of a history file: %w", err)
		}
		a.Forks[uint32(timeline)] = Fork{}
		a.Begun[uint32(timeline)] = stored
	}
	return nil
}

// ParseHistory reads where a timeline has begun, from its history file.
func ParseHistory(data []byte) (Fork, error) {
	var fork Fork
	found := false
	for line := range strings.Lines(string(data)) {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		if len(words) < 2 {
			return Fork{}, fmt.Errorf("%q is no line of a history file", line)
		}
		parent, err := strconv.ParseUint(words[0], 10, 32)
		at, err2 := ParseLSN(words[1])
		if err != nil || err2 != nil {
			return Fork{}, fmt.Errorf("%q is no line of a history file", line)
		}
		// Each line is a timeline that it has come through; the last is its parent.
		fork, found = Fork{Parent: uint32(parent), At: at, Back: len(words) > 2 && !strings.Contains(line, "no recovery target specified")}, true
	}
	if !found {
		return Fork{}, fmt.Errorf("a history file says nothing")
	}
	return fork, nil
}

// ParseLSN parses a WAL position such as 0/3000050.
func ParseLSN(text string) (uint64, error) {
	high, low, _ := strings.Cut(text, "/")
	h, err := strconv.ParseUint(high, 16, 32)
	l, err2 := strconv.ParseUint(low, 16, 32)
	if err != nil || err2 != nil {
		return 0, fmt.Errorf("%q is no place in the WAL", text)
	}
	return h<<32 | l, nil
}
