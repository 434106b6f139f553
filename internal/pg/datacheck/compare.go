package datacheck

import (
	"context"
	"slices"
)

// suspectedLosses are pages and files that one copy lacked when it was read, and that another may have.
type suspectedLosses struct {
	lacks, has Copy
	horizon    uint64
	findings   []Finding
}

func (s *scanner) others() []Copy {
	return slices.DeleteFunc(slices.Clone(s.Copies), func(c Copy) bool { return c.Name == s.Self.Name })
}

// compare checks the listed files and holes against the other copies, and keeps the differences that need a confirmation.
func (s *scanner) compare(ctx context.Context) error {
	var sizeRequests []Range
	for _, f := range s.files {
		sizeRequests = append(sizeRequests, Range{File: f.File})
	}
	var zeroed []Finding
	for _, hole := range s.holes {
		zeroed = append(zeroed, Finding{Fault: MissingPages, Range: hole})
	}
	for _, other := range s.others() {
		sizes, err := other.probe(ctx, ProbeRequest{Ranges: sizeRequests, Paced: s.Paced})
		if err != nil {
			return err
		}
		if err := s.suspect(ctx, other, s.Self, findShorter(s.files, sizes)); err != nil {
			return err
		}
		if err := s.suspect(ctx, s.Self, other, zeroed); err != nil {
			return err
		}
	}
	s.files, s.holes = nil, nil
	return nil
}

// findShorter returns the parts of files that a copy with these sizes lacks.
func findShorter(files []Range, sizes []Contents) (missing []Finding) {
	for i, whole := range files {
		tail := Range{File: whole.File, From: max(sizes[i].Size, 0), To: whole.To}
		if tail.From < tail.To {
			missing = append(missing, Finding{Fault: MissingPages, Range: tail})
		}
		// Even an empty relation needs its first segment. Later ones may remain as empty files after a truncation.
		if f, _ := parseRelationFile(whole.File); sizes[i].Size == noFile && f.segment == 0 {
			missing = append(missing, Finding{Fault: MissingFile, Range: Range{File: whole.File}})
		}
	}
	return missing
}

// suspect makes the first check. It dismisses nearly all differences that writes cause, and so saves a checkpoint.
func (s *scanner) suspect(ctx context.Context, lacks, has Copy, differences []Finding) (err error) {
	l := suspectedLosses{lacks: lacks, has: has, horizon: s.Horizon}
	for _, f := range differences {
		f.Node, f.Horizon = lacks.Name, s.Horizon
		if s.found.wants(f) {
			l.findings = append(l.findings, f)
		}
	}
	l.findings, err = l.check(ctx, s.Paced)
	if len(l.findings) > 0 {
		s.losses = append(s.losses, l)
	}
	return err
}

// check returns the losses that hold now, with their relations. The order matters: a server that knows a relation has created its
// files, and it forgets the relation before it deletes them.
func (l suspectedLosses) check(ctx context.Context, paced bool) ([]Finding, error) {
	req := ProbeRequest{Horizon: l.horizon, Paced: paced}
	available, _, err := l.has.partition(ctx, req, l.findings)
	if err != nil {
		return nil, err
	}
	needed, err := keepReplicated(ctx, available, l.lacks, l.has)
	if err != nil {
		return nil, err
	}
	_, lost, err := l.lacks.partition(ctx, req, needed)
	return lost, err
}

// partition divides losses by whether this copy has their pages or files. req has no ranges yet.
func (c Copy) partition(ctx context.Context, req ProbeRequest, losses []Finding) (present, absent []Finding, err error) {
	for _, f := range losses {
		req.Ranges = append(req.Ranges, f.Range)
	}
	contents, err := c.probe(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	for i, f := range losses {
		if f.isPresentIn(contents[i]) {
			present = append(present, f)
		} else {
			absent = append(absent, f)
		}
	}
	return present, absent, nil
}

// keepReplicated names the findings, and omits those whose files no copy needs.
func keepReplicated(ctx context.Context, findings []Finding, copies ...Copy) (kept []Finding, err error) {
	relations, err := Identify(ctx, findings, copies...)
	if err != nil {
		return nil, err
	}
	for _, f := range findings {
		f.Relation = relations[f.File]
		if f.isReplicated {
			kept = append(kept, f)
		}
	}
	return kept, nil
}

// RemainingLosses checks the primary's earlier findings on all copies, of which the primary is the first. A comparison cannot show
// that such a loss has ended: the primary passes it on, through a new copy or by reusing the pages' numbers. It ends when the old
// pages are back, or the relation has another file.
func RemainingLosses(ctx context.Context, earlier []Finding, copies []Copy) (remaining []Finding, err error) {
	remaining, err = remainingCommits(ctx, earlier, copies)
	if err != nil {
		return nil, err
	}
	losses := slices.DeleteFunc(slices.Clone(earlier), func(f Finding) bool { return !f.lacksPages() })
	losses, err = keepReplicated(ctx, losses, copies...)
	if err != nil {
		return nil, err
	}
	for _, f := range losses {
		for _, c := range copies {
			f.Node = c.Name
			_, absent, err := c.partition(ctx, ProbeRequest{Horizon: f.Horizon}, []Finding{f})
			if err != nil {
				return nil, err
			}
			remaining = append(remaining, absent...)
		}
	}
	return remaining, nil
}
