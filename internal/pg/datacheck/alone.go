package datacheck

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/pg/truncated"
)

// FindTruncated stands in for the comparison when the primary is the only running copy. It finds the tables whose indexes or maps
// show that their end is missing, and leaves out those that it cannot read.
func FindTruncated(ctx context.Context, primary Copy, horizon uint64) ([]Finding, error) {
	var databases []string
	err := primary.withSession(ctx, "postgres", func(conn *pgx.Conn) (err error) {
		databases, err = pgsession.Databases(ctx, conn)
		return err
	})
	if err != nil {
		return nil, err
	}
	var found []Finding
	for _, database := range databases {
		var tables []truncated.Table
		// An invalid page causes an error here, and the scan reports it.
		_ = primary.withSession(ctx, database, func(conn *pgx.Conn) (err error) {
			tables, err = truncated.Find(ctx, conn)
			return err
		})
		for _, table := range tables {
			found = append(found, Finding{Node: primary.Name, Fault: MissingPages, Range: rangeAfter(table), Horizon: horizon})
		}
	}
	return keepReplicated(ctx, found, primary)
}

// rangeAfter returns the rest of the segment in which a table ends.
func rangeAfter(table truncated.Table) Range {
	rest := Range{File: table.Path, From: table.Pages % pagesPerSegment, To: pagesPerSegment}
	if segment := table.Pages / pagesPerSegment; segment > 0 {
		rest.File += fmt.Sprintf(".%d", segment)
	}
	return rest
}
