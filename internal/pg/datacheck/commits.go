package datacheck

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pace"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/stall"
)

// finishedSQL returns the transactions whose status a server has written and still needs.
//
// PostgreSQL raises datfrozenxid before it deletes old files. template0 is frozen, whatever its value. A checkpoint writes the status of
// all transactions before its oldest active one, which may be a prepared one. A shutdown checkpoint does not name that transaction. Its
// range may thus be too long, which the checkpoint of a confirmation corrects.
const finishedSQL = `
SELECT (SELECT datfrozenxid::text::int8 FROM pg_database WHERE datname <> 'template0' AND NOT ` + pgsession.Invalid + `
         ORDER BY age(datfrozenxid) DESC LIMIT 1),
       coalesce(nullif(oldest_active_xid::text, '0'), split_part(next_xid, ':', 2))::int8
  FROM pg_control_checkpoint()`

// findFinished returns the transactions whose status all copies must have in their files.
func findFinished(ctx context.Context, copies []Copy) (common transactions, err error) {
	for i, c := range copies {
		var own transactions
		err := c.withSession(ctx, "postgres", func(conn *pgx.Conn) error {
			return conn.QueryRow(ctx, finishedSQL).Scan(&own.from, &own.to)
		})
		if err != nil {
			return transactions{}, err
		}
		if i == 0 {
			common = own
		}
		common = common.within(own)
	}
	return common, nil
}

// CompareCommits finds the copies whose pg_xact lacks commits. The primary is the first copy. spread is as in [Scan].
func CompareCommits(ctx context.Context, copies []Copy, spread bool) ([]Finding, error) {
	if len(copies) < 2 {
		return nil, nil
	}
	c := commitComparison{
		copies:       copies,
		counts:       func(Finding) bool { return true },
		findFinished: func() (transactions, error) { return findFinished(ctx, copies) },
		checkpoint:   func() error { return checkpointToConfirm(ctx, copies, spread) },
	}
	return c.run(ctx)
}

// commitComparison compares pg_xact, and confirms each difference after a checkpoint.
type commitComparison struct {
	copies       []Copy
	counts       func(Finding) bool
	findFinished func() (transactions, error)
	checkpoint   func() error
}

func (c commitComparison) run(ctx context.Context) (found []Finding, err error) {
	finished, err := c.findFinished()
	if err != nil {
		return nil, err
	}
	var suspects []transactions
	for _, part := range finished.byFile() {
		files, err := readStatusFiles(ctx, c.copies, part.from)
		if err != nil {
			return nil, err
		}
		if len(c.compare(files, part)) > 0 {
			suspects = append(suspects, part)
		}
	}
	if len(suspects) == 0 {
		return nil, nil
	}
	if err := c.checkpoint(); err != nil {
		return nil, err
	}
	finished, err = c.findFinished()
	if err != nil {
		return nil, err
	}
	for _, part := range suspects {
		files, err := readStatusFiles(ctx, c.copies, part.from)
		if err != nil {
			return nil, err
		}
		needed, err := c.findFinished() // VACUUM may have deleted the file meanwhile
		if err != nil {
			return nil, err
		}
		found = append(found, c.compare(files, part.within(finished).within(needed))...)
	}
	return found, nil
}

func (c commitComparison) compare(files []statusFile, part transactions) []Finding {
	if !slices.ContainsFunc(files, func(f statusFile) bool { return !slices.Equal(f.data, files[0].data) }) {
		return nil
	}
	return slices.DeleteFunc(decideCommits(files, part), func(f Finding) bool { return !c.counts(f) })
}

// readStatusFiles returns each copy's file with a transaction.
func readStatusFiles(ctx context.Context, copies []Copy, xid uint32) (files []statusFile, err error) {
	for _, c := range copies {
		contents, err := c.readWhole(ctx, statusFileName(xid))
		if err != nil {
			return nil, err
		}
		files = append(files, statusFile{node: c.Name, data: contents[0]})
	}
	stall.Advance(ctx)
	pace.Yield(ctx)
	return files, nil
}

// remainingCommits is the part of [RemainingLosses] for pg_xact. A loss ends when the commit is back, or when no row depends on it.
// Only a comparison ends a conflict.
func remainingCommits(ctx context.Context, earlier []Finding, copies []Copy) (remaining []Finding, err error) {
	for _, f := range earlier {
		if f.Fault == ConflictingCommits && len(copies) == 1 {
			remaining = append(remaining, f)
		}
		if f.Fault != LostCommits || f.Transaction == 0 { // version 0.5.0 drops the transaction
			continue
		}
		files, err := readStatusFiles(ctx, copies, f.Transaction)
		if err != nil {
			return nil, err
		}
		needed, err := findFinished(ctx, copies)
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			if file.status(f.Transaction) != committed && !precedes(f.Transaction, needed.from) {
				remaining = append(remaining, file.finding(LostCommits, f.Transaction))
			}
		}
	}
	return remaining, nil
}
