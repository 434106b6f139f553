package datacheck

import (
	"context"
	"fmt"
	"slices"
)

// batchSize limits the ranges of one [ProbeRequest], and every other list that would grow with the database.
const batchSize = 2000

// ProbeRequest asks what a copy has in some ranges. An empty range asks only for the size of its file.
type ProbeRequest struct {
	Ranges  []Range `json:"ranges"`
	Horizon uint64  `json:"horizon"`
	Paced   bool    `json:"paced"` // the receiver passes a paced context to [Probe]
}

// Contents answers for one range.
type Contents struct {
	Size       int64 `json:"size"` // of the file in pages, or -1 if it is missing
	HasOldPage bool  `json:"has_old_page"`
}

// Probe answers a request from the files in dataDir. What the disk cannot return counts as missing.
func Probe(ctx context.Context, dataDir string, req ProbeRequest) ([]Contents, error) {
	if len(req.Ranges) > batchSize {
		return nil, fmt.Errorf("a request may have %d ranges, not %d", batchSize, len(req.Ranges))
	}
	r, err := newReader(dataDir)
	if err != nil {
		return nil, err
	}
	defer r.close()
	answers := make([]Contents, len(req.Ranges))
	for i, pages := range req.Ranges {
		if _, ok := parseRelationFile(pages.File); !ok {
			return nil, fmt.Errorf("%q is not the file of a relation", pages.File)
		}
		answers[i].Size, err = r.size(pages.File)
		if err == nil {
			err = r.read(ctx, pages, func(_ int64, p *page) bool {
				answers[i].HasOldPage = p.isOld(req.Horizon)
				return !answers[i].HasOldPage
			})
		}
		if err != nil && !isDiskError(err) {
			return nil, err
		}
	}
	return answers, nil
}

// probe sends a request of any size to the copy.
func (c Copy) probe(ctx context.Context, req ProbeRequest) (answers []Contents, err error) {
	for batch := range slices.Chunk(req.Ranges, batchSize) {
		part, err := c.Probe(ctx, ProbeRequest{Ranges: batch, Horizon: req.Horizon, Paced: req.Paced})
		if err != nil {
			return nil, fmt.Errorf("read the files of %s: %w", c.Name, err)
		}
		if len(part) != len(batch) {
			return nil, fmt.Errorf("%s has answered for %d of %d ranges", c.Name, len(part), len(batch))
		}
		answers = append(answers, part...)
	}
	return answers, nil
}
