package deletion

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

const (
	// maxStateAge lets a deletion outlast a few failed reads of etcd, which are common on a busy disk.
	maxStateAge = time.Minute
	// outlineStallLimit is short, because the disk may be filling meanwhile.
	outlineStallLimit = 20 * time.Second
)

// outlineReader reads an archive's timeline histories and evidence, without listing its WAL segments. [pgbackrest.Runner] implements it.
type outlineReader interface {
	ArchiveOutline(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error)
}

func readOutline(ctx context.Context, reader outlineReader, repo int, archive string) (pgbackrest.Archive, error) {
	ctx, cancel := stall.WithLimit(ctx, outlineStallLimit)
	defer cancel()
	return reader.ArchiveOutline(ctx, repo, archive)
}

// deletionChecks has the facts that are gathered only once a deletion is due.
type deletionChecks struct {
	// stored is the repository's evidence, which etcd lacks after a disaster recovery or the restore of a snapshot.
	stored  pgbackrest.Evidence
	lineage lineage
}

// checkBeforeDeletion finds out which of f's backups must stay. After an error, all must.
func (del *Deleter) checkBeforeDeletion(ctx context.Context, engine repository.Engine, f Facts) (c deletionChecks, _ error) {
	if err := RequireRecentState(del.n.World()); err != nil {
		return c, uncheckedError(err)
	}
	reader, ok := engine.(outlineReader)
	if !ok {
		return c, nil
	}
	outlines := map[string]pgbackrest.Archive{}
	for _, b := range f.backups {
		if _, read := outlines[b.Archive]; read || b.Archive == "" {
			continue
		}
		outline, err := readOutline(ctx, reader, b.Repo, b.Archive)
		if err != nil {
			return c, uncheckedError(fmt.Errorf("read the repository: %w", err))
		}
		if err := requireEvidence(f, outline.LostEvidence); err != nil {
			return c, uncheckedError(err)
		}
		outlines[b.Archive] = outline
		c.stored = append(c.stored, outline.Evidence...)
	}
	c.lineage = del.findLineage(ctx, reader, decideSuspects(f.backups, slices.Concat(f.evidence, c.stored)), outlines)
	return c, nil
}

// RequireRecentState fails if this node may not know of a damaged node, a suspect backup or an unfinished restore.
func RequireRecentState(w node.World) error {
	if w.ViewFresh || time.Since(w.ViewReadAt) < maxStateAge {
		return nil
	}
	return errors.New("this node cannot read the cluster's state from etcd: see pgha status")
}

// requireEvidence fails if backups are to expire while the repository's record of suspect backups is damaged. lost is when that record
// was written, or zero if none is damaged. It may have been about any backup before then, so a later full backup ends the wait. A
// deletion for space is allowed, because refusing it would prevent that backup.
func requireEvidence(f Facts, lost time.Time) error {
	isNewer := func(b pgbackrest.Backup) bool { return b.Full && b.Start.After(lost) }
	isForSpace := f.Retention == 0
	if lost.IsZero() || isForSpace || slices.ContainsFunc(f.backups, isNewer) {
		return nil
	}
	return errors.New("the repository's record of suspect backups is damaged; they expire after pgha backup now --full")
}

func uncheckedError(cause error) error {
	return cluster.Errorf(cluster.CodeConflict, "older backups are kept, because pgha could not check whether they are still needed: %v",
		cause)
}
