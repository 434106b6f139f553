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
	// Paced leaves nearly all of the disk's time to the application.
	Paced bool
	// SizesOnly compares the files without reading all pages.
	SizesOnly bool
	// OnProgress receives the size in bytes of each finished file.
	OnProgress func(bytes int64)
}

// scanner is a running [Scan]. Its lists are emptied whenever they reach batchSize.
type scanner struct {
	Scan
	reader    *reader
	checksums bool
	files     []Range // whole files that the other copies should have
	holes     []Range // zeroed pages, which the other copies should not have
	invalid   []Finding
	losses    []suspectedLosses
	found     Findings
}

// Run returns the confirmed findings. They hold only if no server has changed meanwhile: see [Copy.RequireUnchanged].
func (s Scan) Run(ctx context.Context) (Findings, error) {
	server, err := s.Self.Inspect(ctx)
	if err != nil {
		return nil, err
	}
	r, err := newReader(s.DataDir, s.Paced)
	if err != nil {
		return nil, err
	}
	defer r.close()
	running := &scanner{Scan: s, reader: r, checksums: server.Checksums, found: Findings{}}
	err = walkRelationFiles(s.DataDir, server.tablespaceDir, func(f relationFile) error {
		if err := running.scanFile(ctx, f); err != nil {
			return err
		}
		return running.drain(ctx, batchSize)
	})
	if err != nil {
		return nil, err
	}
	err = running.drain(ctx, 1)
	return running.found, err
}

// drain processes the lists that have at least limit entries.
func (s *scanner) drain(ctx context.Context, limit int) error {
	start := time.Now()
	defer func() { s.reader.resumed = s.reader.resumed.Add(time.Since(start)) }() // waiting for other hosts needs no pause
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
	if size == noFile {
		return nil
	}
	if err != nil && !isDiskError(err) {
		return err
	}
	defer s.OnProgress(size * pageSize)
	// The other forks, and unlogged relations, differ between intact copies.
	initFork, _ := s.reader.size(f.relationPath + "_init") // an error is found in that file's turn
	isCompared := f.isMainFork && initFork == noFile && len(s.Copies) > 1
	if isCompared {
		s.files = append(s.files, Range{File: f.path, To: size})
	}
	if s.SizesOnly {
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
	size, err := s.reader.size(f.path)
	rest := Range{File: f.path, To: size}
	for failures := 0; err == nil; {
		isValid := true
		err = s.reader.read(ctx, rest, func(number int64, p *page) bool {
			isValid = p.isValid(f.segment*pagesPerSegment+uint32(number), s.checksums)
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
