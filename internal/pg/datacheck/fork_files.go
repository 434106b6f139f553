package datacheck

import (
	"context"

	"pgha/internal/base/poll"
)

// FindInvalidMaps returns the files pg_filenode.map that are damaged only on the primary. A rewind copies them whole.
func (d Diverged) FindInvalidMaps(ctx context.Context) (found []Finding, err error) {
	var suspects []string
	err = d.walk(func(f relationFile) error {
		if isFilenodeMap(f.path) {
			suspects = append(suspects, f.path)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	isInvalid := func(data []byte) bool { return len(data) > 0 && !isValidFilenodeMap(data) } // a dropped database has none
	for range rereads + 1 {
		suspects, err = d.Primary.filterWhole(ctx, suspects, isInvalid)
		if err != nil || len(suspects) == 0 {
			return nil, err
		}
		poll.Sleep(ctx, rereadDelay)
	}
	suspects, err = d.local().filterWhole(ctx, suspects, isValidFilenodeMap)
	for _, file := range suspects {
		found = append(found, Finding{Node: d.Primary.Name, Fault: InvalidFilenodeMap, Range: Range{File: file}})
	}
	return found, err
}

func (c Copy) filterWhole(ctx context.Context, files []string, matches func([]byte) bool) (matching []string, err error) {
	contents, err := c.readWhole(ctx, files...)
	for i, data := range contents {
		if matches(data) {
			matching = append(matching, files[i])
		}
	}
	return matching, err
}

// FindLostCommits returns the files of the primary's pg_xact that lack commits from before the fork. A rewind copies them whole.
// firstDiverged is the oldest transaction that has ended on this node after the fork, or 0.
func (d Diverged) FindLostCommits(ctx context.Context, firstDiverged uint32) ([]Finding, error) {
	primary := []Copy{d.Primary}
	c := commitComparison{
		copies: []Copy{d.Primary, d.local()},
		// This node has no status for the primary's later transactions.
		counts: func(f Finding) bool { return f.Node == d.Primary.Name && f.Fault == LostCommits },
		findFinished: func() (transactions, error) {
			finished, err := findFinished(ctx, primary)
			if firstDiverged != 0 {
				finished = finished.within(transactions{finished.from, firstDiverged})
			}
			return finished, err
		},
		checkpoint: func() error { return Checkpoint(ctx, primary) },
	}
	return c.run(ctx)
}
