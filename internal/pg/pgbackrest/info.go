package pgbackrest

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/internal/base/wal"
)

// Info is the result of the info command.
type Info struct {
	Repos   []RepoInfo
	Backups []Backup // in the order in which they were taken; after a wrong clock, their dates are out of order
	// Running is true while this host takes a backup.
	Running bool
}

// RepoInfo is a repository's status.
type RepoInfo struct {
	Number int
	// Problem explains why the repository cannot be read, with a remedy. It is nil for an empty repository.
	Problem error
	// Archives are the names of its WAL archives, also of those without a backup, from old to new.
	Archives []string
}

// Backup is a completed backup.
type Backup struct {
	Label string
	Repo  int
	Full  bool
	// DependsOn lists the labels of the backups required to restore this backup.
	DependsOn   []string
	Start, Stop time.Time
	// Archive names the archive with its WAL: there is one for each major version.
	Archive string
	// From and To are the first and last WAL segments required for consistency.
	From, To wal.Segment
	// StopLSN is the position at which the backup is consistent; 0 if unknown.
	StopLSN    uint64
	Size       int64 // of the database, in bytes
	StoredSize int64 // bytes added to the repository
	// Damaged is true if the database had page checksum errors.
	Damaged bool
	// Blocks is true for a block incremental backup; see [SupportsBlocks].
	Blocks bool
	// Source and Primary are those of [Runner]; empty for backups of older versions.
	Source, Primary string

	// [Evidence.Mark] sets the rest. Suspect is the reason to distrust the backup, and Unrestorable means that its files are damaged.
	Suspect      string
	Unrestorable bool
	// DamagedWAL is the first damaged WAL file since the backup's start.
	DamagedWAL string
	// LaterDamage is the first period since then in which a damaged primary may have written the WAL.
	LaterDamage Suspicion
}

// IsSuspect reports whether a restore should prefer another backup.
func (b Backup) IsSuspect() bool { return b.Damaged || b.Suspect != "" }

// infoJSON is the subset of the info output that is used.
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
		Annotation map[string]string
		Archive    struct{ Start, Stop *string }
		Database   struct {
			ID   int
			Repo int `json:"repo-key"`
		}
		Error bool
		Info  struct {
			Size       int64
			Repository struct {
				Delta   int64
				SizeMap int64 `json:"size-map"`
			}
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

const statusUnreadable = 99

// ParseInfo parses the JSON output of the info command.
func ParseInfo(data []byte) (Info, error) {
	// pgBackRest quotes undecryptable data with control characters, which are invalid in JSON.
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
		if r.Status.Code == statusUnreadable {
			repo.Problem = newError("info", r.Status.Code, r.Status.Message)
		}
		for _, a := range s.Archive {
			if a.Database.Repo == r.Key {
				repo.Archives = append(repo.Archives, a.ID)
			}
		}
		info.Repos = append(info.Repos, repo)
	}
	for _, b := range s.Backup {
		backup := Backup{
			Label: b.Label, Repo: b.Database.Repo, Full: b.Type == "full", DependsOn: b.Reference,
			Start: time.Unix(b.Timestamp.Start, 0).UTC(), Stop: time.Unix(b.Timestamp.Stop, 0).UTC(),
			Size: b.Info.Size, StoredSize: b.Info.Repository.Delta, Damaged: b.Error, Blocks: b.Info.Repository.SizeMap > 0,
			Source: b.Annotation[sourceAnnotation], Primary: b.Annotation[primaryAnnotation],
		}
		if b.LSN.Stop != "" {
			var err error
			backup.StopLSN, err = wal.ParseLSN(b.LSN.Stop)
			if err != nil {
				return Info{}, fmt.Errorf("backup %s: %w", b.Label, err)
			}
		}
		for _, a := range s.Archive {
			if a.Database == b.Database {
				backup.Archive = a.ID
			}
		}
		for _, bound := range []struct {
			name *string
			to   *wal.Segment
		}{{b.Archive.Start, &backup.From}, {b.Archive.Stop, &backup.To}} {
			if bound.name == nil {
				return Info{}, fmt.Errorf("the backup %s has no WAL", b.Label)
			}
			var err error
			*bound.to, err = wal.ParseSegment(*bound.name)
			if err != nil {
				return Info{}, fmt.Errorf("backup %s: %w", b.Label, err)
			}
		}
		info.Backups = append(info.Backups, backup)
	}
	info.Backups = inOrderTaken(info.Backups)
	return info, nil
}

// inOrderTaken sorts the backups of each repository by label, since labels increase whatever the clock says. Only between repositories
// do dates decide, and there no backup counts as later than its successor.
func inOrderTaken(backups []Backup) []Backup {
	type id struct {
		repo  int
		label string
	}
	slices.SortStableFunc(backups, func(a, b Backup) int { return strings.Compare(a.Label, b.Label) })
	dates, earliestOf := map[id]time.Time{}, map[int]time.Time{}
	for _, b := range slices.Backward(backups) {
		if at, known := earliestOf[b.Repo]; !known || b.Stop.Before(at) {
			earliestOf[b.Repo] = b.Stop
		}
		dates[id{b.Repo, b.Label}] = earliestOf[b.Repo]
	}
	slices.SortStableFunc(backups, func(a, b Backup) int { return dates[id{a.Repo, a.Label}].Compare(dates[id{b.Repo, b.Label}]) })
	return backups
}

var (
	verifiedWALRE    = regexp.MustCompile(`archiveId: ([^,]+), total WAL checked: (\d+), total valid WAL: (\d+)`)
	verifiedBackupRE = regexp.MustCompile(`backup: ([^,]+), status: ([^,\n]+)`)
)

// parseVerify returns an error if the verify output reports damage. The command itself exits successfully regardless.
func parseVerify(text string) error {
	if strings.Contains(text, "status: ok") {
		return nil
	}
	var bad []string
	for _, m := range verifiedWALRE.FindAllStringSubmatch(text, -1) {
		all, _ := strconv.Atoi(m[2])
		if valid, _ := strconv.Atoi(m[3]); valid < all {
			bad = append(bad, fmt.Sprintf("%d of %d WAL files", all-valid, all))
		}
	}
	for _, m := range verifiedBackupRE.FindAllStringSubmatch(text, -1) {
		if m[2] != "valid" {
			bad = append(bad, "the backup "+m[1])
		}
	}
	if len(bad) == 0 {
		return newError("verify", 0, text)
	}
	return &Error{Command: "verify", Output: sanitize(text),
		Message: "the repository has damaged files (" + strings.Join(bad, ", ") + "): make a full backup, and check the repository's disk"}
}

// These annotations of a backup hold [Runner.Source] and [Runner.Primary].
const (
	sourceAnnotation  = "pgha-source"
	primaryAnnotation = "pgha-primary"
)

// Damage describes the page checksum errors in a backup.
type Damage struct {
	Source string   // see [Runner.Source]; empty for backups of older versions
	Files  []string // relative to the data directory
}

// Damage lists the files of a backup that have page checksum errors.
func (r Runner) Damage(ctx context.Context, repo int, label string) (Damage, error) {
	out, err := r.output(ctx, shortTimeout, "info", repoFlag(repo), "--set="+label, "--output=json")
	if err != nil {
		return Damage{}, err
	}
	var stanzas []struct {
		Backup []struct {
			Annotation map[string]string
			Files      []string `json:"error-list"`
		}
	}
	if err := json.Unmarshal(out, &stanzas); err != nil {
		return Damage{}, fmt.Errorf("read pgBackRest's list of damaged files: %w", err)
	}
	if len(stanzas) == 0 || len(stanzas[0].Backup) == 0 {
		return Damage{}, fmt.Errorf("the repository has no backup %s", label)
	}
	b := stanzas[0].Backup[0]
	return Damage{Source: b.Annotation[sourceAnnotation], Files: b.Files}, nil
}
