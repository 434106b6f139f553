package pgbackrest

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"time"

	"pgha/internal/base/wal"
)

// Archive lists the WAL in a repository.
type Archive struct {
	Segments     map[wal.Segment]time.Time // when each was archived
	Forks        map[uint32]wal.Fork       // by timeline, for each history file
	HistoryTimes map[uint32]time.Time      // when each history file was archived
	Alive        time.Time                 // of the last [Runner.MarkAlive], or zero
	// Evidence is that of [Runner.StoreEvidence]. A mere listing has only EvidenceFiles, with their times.
	Evidence      Evidence
	EvidenceFiles map[string]time.Time
	// LostEvidence is the time of the newest of these files that is damaged.
	LostEvidence time.Time
}

// archivedSegmentRE matches a segment's path in an archive: an optional directory, the name, a SHA-1 and the type of compression.
var archivedSegmentRE = regexp.MustCompile(`^(?:[0-9A-F]{16}/)?([0-9A-F]{24})-[0-9a-f]{40}(?:\.[a-z0-9]+)?$`)

// ParseArchive parses the JSON output of repo-ls for an archive. The values in Forks are zero, because the listing lacks the
// history files' contents.
func ParseArchive(list io.Reader) (Archive, error) {
	a := Archive{Segments: map[wal.Segment]time.Time{}, Forks: map[uint32]wal.Fork{}, HistoryTimes: map[uint32]time.Time{}}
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
		s, err := wal.ParseSegment(m[1])
		if err != nil {
			return err
		}
		a.Segments[s] = archivedAt
	}
	if timeline, ok := wal.ParseHistoryName(name); ok {
		a.Forks[timeline] = wal.Fork{}
		a.HistoryTimes[timeline] = archivedAt
	}
	return nil
}
