package datacheck

import (
	"context"
	"time"

	"pgha/internal/base/poll"
)

// A page that is read while PostgreSQL writes it may be torn, so an invalid page is read again.
const (
	rereads     = 3
	rereadDelay = 20 * time.Millisecond
)

// Scan verifies the files of one copy, on its host. It finds that copy's invalid and zeroed pages, and the pages and files that
// it has and the others lack. A complete verification therefore scans every copy.
type Scan struct {
	Self    Copy
	DataDir string
	Copies  []Copy // including Self; the primary is the first
	Horizon uint64 // the lowest [Server.Written]
	// Paced asks the other copies to pace their reads. The context of [Scan.Run] paces those of this one.
	Paced bool
	// Spread confirms suspicions with spread checkpoints, which take minutes.
	Spread bool
	// After skips the files up to this one.
	After string
	// OnPosition, unless it is nil, receives values for After: at most one in SaveEvery, one at the end, and none after a finding.
	OnPosition func(after string)
	SaveEvery  time.Duration
	// SizesOnly compares the files without reading all pages.
	SizesOnly bool
	// OnProgress receives the size in bytes of each finished file.
	OnProgress func(bytes int64)
}

// scanner is a running [Scan]. Its lists are emptied whenever they reach batchSize.
type scanner struct {
	Scan
	reader  *reader
	server  Server
	files   []Range // whole files that the other copies should have
	holes   []Range // zeroed pages, which the other copies should not have
	invalid []Finding
	losses  []suspectedLosses
	found   Findings
	saved   time.Time
}

// Run returns the confirmed findings. They hold only if no server has changed meanwhile: see [Copy.RequireUnchanged].
func (s Scan) Run(ctx context.Context) (Findings, error) {
	server, err := s.Self.Inspect(ctx)
	if err != nil {
		return nil, err
	}
	r, err := newReader(s.DataDir)
	if err != nil {
		return nil, err
	}
	defer r.close()
	running := &scanner{Scan: s, reader: r, server: server, found: Findings{}, saved: time.Now()}
	err = walkRelationFiles(s.DataDir, server.tablespaceDir, func(f relationFile) error { return running.visit(ctx, f) })
	if err != nil {
		return nil, err
	}
	err = running.settle(ctx)
	return running.found, err
}

func (s *scanner) visit(ctx context.Context, f relationFile) error {
	if f.path <= s.After {
		return nil
	}
	if err := s.scanFile(ctx, f); err != nil {
		return err
	}
	s.After = f.path
	if s.hasPosition() && time.Since(s.saved) >= s.SaveEvery && s.maySettle() {
		if err := s.compare(ctx); err != nil {
			return err
		}
		if s.maySettle() {
			return s.settle(ctx)
		}
	}
	return s.drain(ctx, batchSize)
}

// maySettle lets suspicions collect, because each confirmation costs a checkpoint on every node.
func (s *scanner) maySettle() bool {
	const confirmEvery = 6 * time.Hour
	return len(s.invalid)+len(s.losses) == 0 || time.Since(s.saved) >= confirmEvery
}

// hasPosition is false after a finding, because a resumed scan must make it again.
func (s *scanner) hasPosition() bool { return s.OnPosition != nil && len(s.found) == 0 }

// settle completes the verification of the files so far.
func (s *scanner) settle(ctx context.Context) error {
	if err := s.drain(ctx, 1); err != nil {
		return err
	}
	if s.hasPosition() && ctx.Err() == nil {
		s.OnPosition(s.After)
	}
	s.saved = time.Now()
	return nil
}

// drain processes the lists that have at least limit entries.
func (s *scanner) drain(ctx context.Context, limit int) error {
	if len(s.files)+len(s.holes) >= limit {
		if err := s.compare(ctx); err != nil {
			return err
		}
	}
	suspects := len(s.invalid)
	for _, l := range s.losses {
		suspects += len(l.findings)
	}
	if suspects >= limit {
		return s.confirm(ctx)
	}
	return nil
}

func (s *scanner) scanFile(ctx context.Context, f relationFile) error {
	size, err := s.reader.size(f.path)
	if size == noFile && !isFilenodeMap(f.path) {
		return nil
	}
	if err != nil && !isDiskError(err) {
		return err
	}
	defer s.OnProgress(max(size, 0) * pageSize)
	// The other forks, and unlogged relations, differ between intact copies.
	initFork, _ := s.reader.size(f.relationPath + "_init") // an error is found in that file's turn
	isCompared := f.isMainFork && size != noFile && initFork == noFile && len(s.Copies) > 1
	if isCompared {
		s.files = append(s.files, Range{File: f.path, To: size})
	}
	if s.SizesOnly && !isFilenodeMap(f.path) {
		return s.reader.yield(ctx)
	}
	damage, holes, err := s.readFile(ctx, f)
	if isCompared {
		s.holes = append(s.holes, holes...)
	}
	if damage != nil && s.found.wants(*damage) {
		s.invalid = append(s.invalid, *damage)
	}
	return err
}

// readFile returns the first damage in a file, or nil, and the ranges of zeroed pages before it.
func (s *scanner) readFile(ctx context.Context, f relationFile) (damage *Finding, holes []Range, err error) {
	if isFilenodeMap(f.path) {
		damage, err = s.readFilenodeMap(ctx, f.path)
		return damage, nil, err
	}
	size, err := s.reader.size(f.path)
	rest := Range{File: f.path, To: size}
	for failures := 0; err == nil; {
		isValid := true
		err = s.reader.read(ctx, rest, func(number int64, p *page) bool {
			isValid = p.isValid(f.segment*pagesPerSegment+uint32(number), s.server.Checksums)
			if p.isZero() {
				holes = addPage(holes, f.path, number)
			}
			if isValid {
				rest.From, failures = number+1, 0
			}
			return isValid
		})
		if isValid {
			break
		}
		failures++
		if failures > rereads {
			rest.To = rest.From + 1
			return &Finding{Node: s.Self.Name, Fault: InvalidPage, Range: rest}, holes, nil
		}
		poll.Sleep(ctx, rereadDelay)
	}
	if isDiskError(err) {
		return &Finding{Node: s.Self.Name, Fault: Unreadable, Range: rest}, holes, nil
	}
	return nil, holes, err
}

// addPage adds a page to ascending ranges.
func addPage(ranges []Range, file string, number int64) []Range {
	if last := len(ranges) - 1; last >= 0 && ranges[last].To == number {
		ranges[last].To++
		return ranges
	}
	return append(ranges, Range{File: file, From: number, To: number + 1})
}
