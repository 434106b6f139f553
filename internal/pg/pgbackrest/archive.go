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

// Segment is a parsed WAL segment name.
type Segment struct {
	Timeline uint32
	Log      uint32 // 4 GB of WAL each
	File     uint32 // index within Log
}

// DefaultSegmentSize is initdb's default WAL segment size.
const DefaultSegmentSize = 16 << 20

// ParseSegment parses a WAL segment name.
func ParseSegment(name string) (Segment, error) {
	n, err := strconv.ParseUint(name[:min(8, len(name))], 16, 32)
	m, err2 := strconv.ParseUint(name[min(8, len(name)):], 16, 64)
	if err != nil || err2 != nil || len(name) != 24 {
		return Segment{}, fmt.Errorf("%q is not the name of a WAL file", name)
	}
	return Segment{Timeline: uint32(n), Log: uint32(m >> 32), File: uint32(m)}, nil
}

// String returns the file name.
func (s Segment) String() string { return fmt.Sprintf("%08X%08X%08X", s.Timeline, s.Log, s.File) }

// number returns the absolute segment number for a segment size.
func (s Segment) number(size uint64) uint64 {
	return uint64(s.Log)*segmentsPerLog(size) + uint64(s.File)
}

// segmentAt is the inverse of [Segment.number].
func segmentAt(timeline uint32, number, size uint64) Segment {
	return Segment{Timeline: timeline, Log: uint32(number / segmentsPerLog(size)), File: uint32(number % segmentsPerLog(size))}
}

func segmentsPerLog(size uint64) uint64 { return (1 << 32) / size }

// Fork is the point at which a timeline branches off its parent.
type Fork struct {
	Parent uint32
	LSN    uint64
	// Targeted is true if recovery stopped at a target (PITR). Otherwise all available WAL of the parent was replayed, as in a failover.
	Targeted bool
}

// Archive lists the WAL in a repository.
type Archive struct {
	Segments     map[Segment]time.Time // when each was archived
	Forks        map[uint32]Fork       // by timeline, for each history file
	HistoryTimes map[uint32]time.Time  // when each history file was archived
	Alive        time.Time             // of the last [Runner.MarkAlive], or zero
	// Evidence is that of [Runner.StoreEvidence]. A mere listing has only EvidenceFiles, with their times.
	Evidence      Evidence
	EvidenceFiles map[string]time.Time
	// LostEvidence is the time of the newest of these files that is damaged.
	LostEvidence time.Time
}

var (
	archivedSegmentRE = regexp.MustCompile(`^(?:[0-9A-F]{16}/)?([0-9A-F]{24})-[0-9a-f]{40}(?:\.[a-z0-9]+)?$`)
	archivedHistoryRE = regexp.MustCompile(`^([0-9A-F]{8})\.history$`)
)

// ParseArchive parses the JSON output of repo-ls for an archive. The values in Forks are zero, because the listing lacks the
// history files' contents.
func ParseArchive(list io.Reader) (Archive, error) {
	a := Archive{Segments: map[Segment]time.Time{}, Forks: map[uint32]Fork{}, HistoryTimes: map[uint32]time.Time{}}
	// Decode as a stream: for a large database, the JSON is many times larger than the result.
	d := json.NewDecoder(list)
	first, err := d.Token()
	if err == nil && first != json.Delim('{') {
		err = fmt.Errorf("it begins with %v", first)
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
			return Archive{}, &Error{Command: "repo-ls", Message: msgHierarchicalNamespace}
		}
		if name == aliveName {
			a.Alive = time.Unix(file.Time, 0).UTC()
		}
		if text, _ := name.(string); evidenceFileRE.MatchString(text) {
			if a.EvidenceFiles == nil {
				a.EvidenceFiles = map[string]time.Time{}
			}
			a.EvidenceFiles[text] = time.Unix(file.Time, 0)
		}
		if err == nil {
			err = a.add(name.(string), time.Unix(file.Time, 0).UTC())
		}
	}
	if err == nil {
		_, err = d.Token() // closing brace
	}
	if err != nil {
		return Archive{}, fmt.Errorf("read pgBackRest's list of WAL: %w", err)
	}
	return a, nil
}

// add records a WAL segment or history file and ignores other files.
func (a Archive) add(name string, archivedAt time.Time) error {
	if m := archivedSegmentRE.FindStringSubmatch(name); m != nil {
		s, err := ParseSegment(m[1])
		if err != nil {
			return err
		}
		a.Segments[s] = archivedAt
	}
	if m := archivedHistoryRE.FindStringSubmatch(name); m != nil {
		timeline, err := strconv.ParseUint(m[1], 16, 32)
		if err != nil {
			return fmt.Errorf("read the name of a history file: %w", err)
		}
		a.Forks[uint32(timeline)] = Fork{}
		a.HistoryTimes[uint32(timeline)] = archivedAt
	}
	return nil
}

// ParseHistory returns a timeline's fork point from its history file.
func ParseHistory(data []byte) (Fork, error) {
	var fork Fork
	found := false
	for line := range strings.Lines(string(data)) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) < 2 {
			return Fork{}, fmt.Errorf("%q is not a valid line of a history file", line)
		}
		parent, err := strconv.ParseUint(fields[0], 10, 32)
		lsn, err2 := ParseLSN(fields[1])
		if err != nil || err2 != nil {
			return Fork{}, fmt.Errorf("%q is not a valid line of a history file", line)
		}
		// Each line is an ancestor; the last is the parent.
		fork, found = Fork{Parent: uint32(parent), LSN: lsn,
			Targeted: len(fields) > 2 && !strings.Contains(line, "no recovery target specified")}, true
	}
	if !found {
		return Fork{}, fmt.Errorf("a history file is empty")
	}
	return fork, nil
}

// ParseLSN parses a WAL position such as 0/3000050.
func ParseLSN(text string) (uint64, error) {
	high, low, _ := strings.Cut(text, "/")
	h, err := strconv.ParseUint(high, 16, 32)
	l, err2 := strconv.ParseUint(low, 16, 32)
	if err != nil || err2 != nil {
		return 0, fmt.Errorf("%q is not a WAL position", text)
	}
	return h<<32 | l, nil
}
