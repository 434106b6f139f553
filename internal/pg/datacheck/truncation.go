package datacheck

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pace"
	"pgha/internal/base/pgsession"
	"pgha/internal/pg/truncated"
)

// sessionTurn is how long a session goes on to further tables. DROP DATABASE and CREATE DATABASE wait only briefly for it.
const sessionTurn = 500 * time.Millisecond

// Truncations is the result of [FindTruncated].
type Truncations struct {
	Findings []Finding `json:"findings"`
	// Incomplete lists the databases that refused a session, or in which a table was locked or unreadable.
	Incomplete []string `json:"incomplete"`
}

// FindTruncated finds the primary's tables whose indexes or maps show that their end is missing, even if no copy has those pages.
// It leaves out the tables with known damage, because reading them would count as a new checksum failure.
func FindTruncated(ctx context.Context, primary Copy, horizon uint64, damaged []Relation) (result Truncations, err error) {
	var databases []string
	err = primary.withSession(ctx, "postgres", func(conn *pgx.Conn) (err error) {
		databases, err = pgsession.Databases(ctx, conn)
		return err
	})
	if err != nil {
		return result, err
	}
	found := Findings{}
	for _, database := range databases {
		var search truncated.Search
		for _, r := range damaged {
			if r.Database == database {
				search.Except = append(search.Except, r.Name, r.Table)
			}
		}
		if err := primary.complete(ctx, database, &search); err != nil || search.Skipped > 0 {
			result.Incomplete = append(result.Incomplete, database)
		}
		for _, table := range search.Found {
			found.Add(Finding{Node: primary.Name, Fault: MissingPages, Range: rangeAfter(table), Horizon: horizon})
		}
	}
	if ctx.Err() != nil {
		return result, context.Cause(ctx)
	}
	result.Findings, err = keepReplicated(ctx, found[primary.Name], primary)
	return result, err
}

func (c Copy) complete(ctx context.Context, database string, search *truncated.Search) error {
	for !search.IsDone() {
		err := c.withSession(ctx, database, func(conn *pgx.Conn) (err error) {
			for start := time.Now(); err == nil && !search.IsDone() && time.Since(start) < sessionTurn; {
				err = search.Step(ctx, conn)
			}
			return err
		})
		if err != nil {
			return err
		}
		pace.Yield(ctx)
	}
	return nil
}

// rangeAfter returns the rest of the segment in which a table ends.
func rangeAfter(table truncated.Table) Range {
	rest := Range{File: table.Path, From: table.Pages % pagesPerSegment, To: pagesPerSegment}
	if segment := table.Pages / pagesPerSegment; segment > 0 {
		rest.File += fmt.Sprintf(".%d", segment)
	}
	return rest
}

// SharedTruncations repeats the findings of [FindTruncated] for each replica whose file is as short. The primary is the first copy.
func SharedTruncations(ctx context.Context, short []Finding, copies []Copy) (shared []Finding, err error) {
	if len(short) == 0 || len(copies) < 2 {
		return nil, nil
	}
	// The file of a replica that is behind may still grow.
	if err := Checkpoint(ctx, copies); err != nil && !errors.Is(err, ErrCheckpoint) {
		return nil, err
	}
	var req ProbeRequest
	for _, f := range short {
		req.Ranges = append(req.Ranges, Range{File: f.File})
	}
	onPrimary, err := copies[0].probe(ctx, req)
	if err != nil {
		return nil, err
	}
	for _, replica := range copies[1:] {
		onReplica, err := replica.probe(ctx, req)
		if err != nil {
			return nil, err
		}
		for i, f := range short {
			if onReplica[i].Size <= min(f.From, onPrimary[i].Size) {
				f.Node = replica.Name
				shared = append(shared, f)
			}
		}
	}
	return shared, nil
}
