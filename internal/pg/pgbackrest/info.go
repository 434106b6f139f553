package pgbackrest

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Info is what the repositories have.
type Info struct {
	Repos   []RepoInfo
	Backups []Backup // the oldest first
	// Running says that a backup is made, from this host.
	Running bool
}

// RepoInfo is a repository.
type RepoInfo struct {
	Number int
	// Problem says why it cannot be read, with what to do; nil for one that is empty.
	Problem error
}

// Backup is a backup that is whole.
type Backup struct {
	Label string
	Repo  int
	Full  bool
	// Needs are the labels of those that it cannot be restored without.
	Needs       []string
	Start, Stop time.Time
	// Archive names the archive with its WAL: there is one for each major version.
	Archive string
	// From and To are the WAL files that it cannot be restored without.
	From, To Segment
	// End is where it is whole, in the WAL, in bytes; 0: not known.
	End    uint64
	Size   int64 // of the database, in bytes
	Stored int64 // what it has added to the repository
	// Damaged says that there were pages with a wrong checksum in the database.
	Damaged bool
}

// infoJSON is what pgBackRest answers, as far as it is read.
type infoJSON struct {
	Name    string
	Archive []struct {
		Database struct {
			ID   int
			Repo int `json:"repo-key"`
		}
		ID string
	}
	Backup []struct {
		Archive  struct{ Start, Stop *string }
		Database struct {
			ID   int
			Repo int `json:"repo-key"`
		}
		Error bool
		Info  struct {
			Size       int64
			Repository struct{ Delta int64 }
		}
		Label     string
		LSN       struct{ Stop string }
		Reference []string
		Timestamp struct{ Start, Stop int64 }
		Type      string
	}
	Repo []struct {
		Key    int
		Status struct {
			Code    int
			Message string
		}
	}
	Status struct {
		Lock struct{ Backup struct{ Held bool } }
	}
}

// unreadable is the status of a repository that cannot be read.
const unreadable = 99

// ParseInfo reads the answer of pgBackRest's info, as JSON.
func ParseInfo(data []byte) (Info, error) {
	// It repeats what it cannot decrypt, with control characters, which JSON may not have.
	for i, c := range data {
		if c < ' ' {
			data[i] = ' '
		}
	}
	var stanzas []infoJSON
	if err := json.Unmarshal(data, &stanzas); err != nil {
		return Info{}, fmt.Errorf("read pgBackRest's list of backups: %w", err)
	}
	i := slices.IndexFunc(stanzas, func(s infoJSON) bool { return s.Name == Stanza })
	if i < 0 {
		return Info{}, nil
	}
	s := stanzas[i]
	info := Info{Running: s.Status.Lock.Backup.Held}
	for _, r := range s.Repo {
		repo := RepoInfo{Number: r.Key}
		if r.Status.Code == unreadable {
			repo.Problem = failure("info", r.Status.Code, r.Status.Message)
		}
		info.Repos = append(info.Repos, repo)
	}
	for _, b := range s.Backup {
		backup := Backup{
			Label: b.Label, Repo: b.Database.Repo, Full: b.Type == "full", Needs: b.Reference,
			Start: time.Unix(b.Timestamp.Start, 0).UTC(), Stop: time.Unix(b.Timestamp.Stop, 0).UTC(),
			Size: b.Info.Size, Stored: b.Info.Repository.Delta, Damaged: b.Error,
		}
		if b.LSN.Stop != "" {
			var err error
			if backup.End, err = ParseLSN(b.LSN.Stop); err != nil {
				return Info{}, fmt.Errorf("backup %s: %w", b.Label, err)
			}
		}
		for _, a := range s.Archive {
			if a.Database == b.Database {
				backup.Archive = a.ID
			}
		}
		for _, wal := range []struct {
			name *string
			to   *Segment
		}{{b.Archive.Start, &backup.From}, {b.Archive.Stop, &backup.To}} {
			if wal.name == nil {
				return Info{}, fmt.Errorf("the backup %s has no WAL", b.Label)
			}
			var err error
			if *wal.to, err = ParseSegment(*wal.name); err != nil {
				return Info{}, fmt.Errorf("backup %s: %w", b.Label, err)
			}
		}
		info.Backups = append(info.Backups, backup)
	}
	slices.SortStableFunc(info.Backups, func(a, b Backup) int { return a.Stop.Compare(b.Stop) })
	return info, nil
}

var (
	verifiedWAL    = regexp.MustCompile(`archiveId: ([^,]+), total WAL checked: (\d+), total valid WAL: (\d+)`)
	verifiedBackup = regexp.MustCompile(`backup: ([^,]+), status: ([^,\n]+)`)
)

// verdict reads what pgBackRest's verify has found. It ends with success whatever that is.
func verdict(text string) error {
	if strings.Contains(text, "status: ok") {
		return nil
	}
	var bad []string
	for _, m := range verifiedWAL.FindAllStringSubmatch(text, -1) {
		all, _ := strconv.Atoi(m[2])
		if valid, _ := strconv.Atoi(m[3]); valid < all {
			bad = append(bad, fmt.Sprintf("%d of %d WAL files", all-valid, all))
		}
	}
	for _, m := range verifiedBackup.FindAllStringSubmatch(text, -1) {
		if m[2] != "valid" {
			bad = append(bad, "the backup "+m[1])
		}
	}
	if len(bad) == 0 {
		return failure("verify", 0, text)
	}
	return &Error{Verb: "verify", Said: printable(text), Message: "the store has damaged files (" + strings.Join(bad, ", ") + "): make a full backup, and look at the store's disk"}
}
