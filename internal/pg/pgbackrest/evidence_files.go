package pgbackrest

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"

	"pgha/internal/base/stall"
)

// Evidence is stored as attachments that are named after their content. Repositories have no conditional write, and so no writer can
// replace what another one knew.
const (
	evidencePrefix = "pgha.evidence."
	// maxEvidenceFiles limits the reads. A cluster writes all that it knows, so the newest files repeat the older ones.
	maxEvidenceFiles = 8
)

var evidenceFileRE = regexp.MustCompile(`^` + regexp.QuoteMeta(evidencePrefix) + `[0-9a-f]+$`)

// StoreEvidence adds dated evidence to every configured repository; see [Archive.Evidence]. The host needs no data directory.
func (r Runner) StoreEvidence(ctx context.Context, e Evidence) error {
	if r.onlyRepo != nil { // the evidence is about earlier versions of the files
		return nil
	}
	data, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("encode the evidence about backups: %w", err)
	}
	sum := sha256.Sum256(data)
	return r.attach(ctx, fmt.Sprintf("%s%x", evidencePrefix, sum[:8]), data, "--reset-pg1-path")
}

// readEvidence merges the files of an archive's directory into archive. A damaged one must not prevent a restore.
func (r Runner) readEvidence(ctx context.Context, repo int, dir string, archive *Archive) error {
	files := archive.EvidenceFiles
	names := slices.SortedFunc(maps.Keys(files), func(a, b string) int { return files[b].Compare(files[a]) })
	for _, name := range names[:min(len(names), maxEvidenceFiles)] {
		data, err := r.readFile(ctx, repo, dir+"/"+name)
		if err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		stall.Advance(ctx)
		if !json.Valid(data) && archive.LostEvidence.IsZero() {
			archive.LostEvidence = files[name]
		}
		archive.Evidence = archive.Evidence.Merge(parseEvidence(data))
	}
	return nil
}

// parseEvidence drops what pgha would not have written: PostgreSQL's user can write the file, and its content goes to etcd and terminals.
func parseEvidence(data []byte) (e Evidence) {
	const maxText = 255
	if json.Unmarshal(data, &e) != nil {
		return nil
	}
	return slices.DeleteFunc(e, func(s Suspicion) bool {
		text := s.Source + s.Label + s.Archive + s.WAL
		isPlain := text == "" || (len(text) <= maxText && hostRE.MatchString(text))
		return !isPlain || s.At <= 0 || !slices.Contains(knownCauses, s.Cause)
	})
}
