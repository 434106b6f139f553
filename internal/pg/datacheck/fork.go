package datacheck

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"pgha/internal/base/pgdata"
)

// Diverged compares the files of a stopped node with those of the primary, which has all WAL up to the fork.
type Diverged struct {
	DataDir string
	Major   int
	Fork    uint64
	Primary Copy
}

func (d Diverged) local() Copy { return filesIn("this node", d.DataDir) }

// FindShorter returns the ends of files that the primary lacks, and in which this node has a page from before the fork.
// It needs no session. Most are the result of ordinary statements: see [Diverged.Confirm].
func (d Diverged) FindShorter(ctx context.Context) (shorter []Finding, err error) {
	local := d.local()
	files, err := d.listLoggedFiles()
	if err != nil {
		return nil, err
	}
	ours, err := local.probe(ctx, ProbeRequest{Ranges: files})
	if err != nil {
		return nil, err
	}
	theirs, err := d.Primary.probe(ctx, ProbeRequest{Ranges: files})
	if err != nil {
		return nil, err
	}
	isDeleted := map[string]bool{}
	for i, tail := range files {
		tail.From, tail.To = max(theirs[i].Size, 0), ours[i].Size
		if tail.From < tail.To {
			shorter = append(shorter, Finding{Node: d.Primary.Name, Fault: MissingPages, Range: tail, Horizon: d.Fork})
			isDeleted[tail.File] = theirs[i].Size == noFile
		}
	}
	shorter, _, err = local.partition(ctx, ProbeRequest{Horizon: d.Fork}, shorter)
	for i, loss := range shorter {
		if f, _ := parseRelationFile(loss.File); isDeleted[loss.File] && f.segment == 0 {
			shorter[i].Fault = MissingFile
		}
	}
	return shorter, err
}

func (d Diverged) walk(visit func(relationFile) error) error {
	tablespaceDir, err := d.findTablespaceDir()
	if err != nil {
		return err
	}
	return walkRelationFiles(d.DataDir, tablespaceDir, visit)
}

// findTablespaceDir returns the name of this node's directory within each tablespace.
func (d Diverged) findTablespaceDir() (string, error) {
	prefix := fmt.Sprintf("PG_%d_", d.Major)
	tablespaceDir := prefix
	err := forEachOID(d.DataDir, "pg_tblspc", func(link string) error {
		return forEachEntry(d.DataDir, link, func(name string) error {
			if strings.HasPrefix(path.Base(name), prefix) {
				tablespaceDir = path.Base(name)
			}
			return nil
		})
	})
	return tablespaceDir, err
}

// listLoggedFiles returns the segments of all main forks, except those of unlogged relations.
func (d Diverged) listLoggedFiles() (files []Range, err error) {
	isUnlogged := map[string]bool{}
	err = d.walk(func(f relationFile) error {
		switch suffix := strings.TrimPrefix(f.path, f.relationPath); {
		case suffix == "_init":
			isUnlogged[f.relationPath] = true
		case f.filenode != 0 && !strings.HasPrefix(suffix, "_"):
			files = append(files, Range{File: f.path})
		}
		return nil
	})
	return slices.DeleteFunc(files, func(r Range) bool { return isUnlogged[strings.TrimSuffix(r.File, path.Ext(r.File))] }), err
}

// Confirm returns those results of [Diverged.FindShorter] that are damage. The primary's catalogs explain dropped and rewritten
// relations. Only for the rest it calls readWAL, which returns the primary's truncations since the fork.
// PostgreSQL changes both before it shortens a file, so concurrent statements cause no finding. An error leaves a partial result.
// A finding of [ForeignPages] is about this node, and all others are about the primary.
func (d Diverged) Confirm(ctx context.Context, shorter []Finding, readWAL func() (pgdata.Truncations, error)) ([]Finding, error) {
	losses, err := keepReplicated(ctx, shorter, d.Primary)
	if err != nil || len(losses) == 0 {
		return nil, err
	}
	truncations, err := readWAL()
	if err != nil {
		return nil, err
	}
	losses = slices.DeleteFunc(losses, func(f Finding) bool { return decideExplained(f, truncations) })
	tablespaceDir, err := d.findTablespaceDir()
	if err != nil {
		return nil, err
	}
	local := longerCopy{name: d.local().Name, dataDir: d.DataDir, tablespaceDir: tablespaceDir, server: d.Primary}
	losses, err = local.attribute(ctx, losses)
	isUnnamed := func(f Finding) bool { return f.Name == "" }
	if i := slices.IndexFunc(losses, isUnnamed); i >= 0 {
		err = fmt.Errorf("the database %s allows no connections, and so cannot say which tables it has dropped", losses[i].Database)
	}
	return slices.DeleteFunc(losses, isUnnamed), err
}

// decideExplained reports whether a truncation has removed all pages that a file lacks.
func decideExplained(loss Finding, truncations pgdata.Truncations) bool {
	f, _ := parseRelationFile(loss.File)
	pages, isTruncated := truncations[pgdata.RelationKey(f.database, f.filenode)]
	return isTruncated && pages <= int64(f.segment)*pagesPerSegment+loss.From
}
