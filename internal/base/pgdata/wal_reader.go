package pgdata

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/stall"
	"pgha/internal/base/wal"
)

// The format of the WAL, with PostgreSQL's names.
const (
	shortPageHeader = 24 // SizeOfXLogShortPHD
	longPageHeader  = 40 // SizeOfXLogLongPHD
	recordHeader    = 24 // SizeOfXLogRecord
	recordAlignment = 8  // MAXIMUM_ALIGNOF
	pageAddressAt   = 8  // the offset of xlp_pageaddr in a page's header
	overwriteFlag   = 8  // XLP_FIRST_IS_OVERWRITE_CONTRECORD

	xlogResource           = 0 // RM_XLOG_ID, which has the following kinds of record
	xlogCheckpointShutdown = 0x00
	xlogCheckpointOnline   = 0x10
	xlogSwitch             = 0x40
	xlogBackupEnd          = 0x50
)

// errAbandoned means that a crash left a record unfinished, and that the server went on with a new record on the next page.
var errAbandoned = errors.New("the record was abandoned")

// walRecord is the start of a record: its header, and enough data for the end of a backup, the time of a commit, a truncation
// or the database that it changes.
type walRecord [recordHeader + 33]byte

// These methods read the fields of PostgreSQL's XLogRecord: xl_tot_len, xl_xid, xl_prev, xl_info and xl_rmid.

func (r *walRecord) length() uint32      { return binary.NativeEndian.Uint32(r[0:]) }
func (r *walRecord) transaction() uint32 { return binary.NativeEndian.Uint32(r[4:]) }
func (r *walRecord) previous() uint64    { return binary.NativeEndian.Uint64(r[8:]) }
func (r *walRecord) kind() byte          { return r[16] & 0xF0 } // the lower bits are flags of all records
func (r *walRecord) resource() byte      { return r[17] }

// is reports whether the record is of one kind of the resource manager [xlogResource].
func (r *walRecord) is(kind byte) bool { return r.resource() == xlogResource && r.kind() == kind }

// backupStart returns where the base backup began, if the record is an [xlogBackupEnd].
func (r *walRecord) backupStart() uint64 { return binary.NativeEndian.Uint64(r[recordHeader+2:]) }

// matches completes the checksum of the record's data with the header, and compares it.
func (r *walRecord) matches(dataSum uint32) bool {
	const checksumAt = 20
	return addToChecksum(dataSum, r[:checksumAt]) == binary.NativeEndian.Uint32(r[checksumAt:])
}

func addToChecksum(sum uint32, data []byte) uint32 {
	return crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), data)
}

func roundUp(n, unit uint64) uint64 { return (n + unit - 1) / unit * unit }

// walReader verifies the records in pg_wal in the order of recovery, in constant memory. pg_waldump cannot replace it: that program
// reads only one timeline.
type walReader struct {
	dir         string
	history     wal.History
	segmentSize uint64
	deadline    time.Time // see walReadTime
	// fetch, if set, provides the segments instead of dir and history.
	fetch func(segment uint64) (*os.File, error)

	position uint64 // of the next byte; after an error, the end of the usable WAL
	previous uint64 // the start of the last record; 0 after a seek
	record   walRecord
	page     [WALPageSize]byte
	late     bool // the deadline had passed when the segment was opened

	file        *os.File
	segment     uint64 // the number of the file
	timelineEnd uint64 // where the history leaves the file's timeline
}

// readCheckpoint verifies that a checkpoint record starts at lsn.
func (r *walReader) readCheckpoint(lsn uint64) error {
	if err := r.seek(lsn); err != nil {
		return err
	}
	if err := r.readRecord(); err != nil {
		return err
	}
	if !r.record.is(xlogCheckpointShutdown) && !r.record.is(xlogCheckpointOnline) {
		return r.rejectRecord(lsn)
	}
	return nil
}

// readRange verifies the WAL from the record at start up to end. A flush position can be a page boundary inside a record, whose rest
// is then not needed.
func (r *walReader) readRange(start, end uint64) error {
	if end <= start {
		return nil
	}
	err := r.seek(start)
	if err != nil {
		return err
	}
	if followsPageHeader(end, r.segmentSize) {
		end -= end % WALPageSize
	}
	lastSegment := (end - 1) / r.segmentSize
	for err == nil && r.position < end {
		if r.late && r.position/r.segmentSize+1 < lastSegment {
			err = r.skipToSegment(lastSegment - 1) // a WAL switch that fills the last segment can begin in this one
		} else {
			err = r.readRecord()
		}
	}
	if r.position >= end {
		return nil
	}
	return err
}

// findBackupEnd reads from start to the end record of a base backup. It returns nil if it finds no gap before the deadline.
func (r *walReader) findBackupEnd(start, backupStart uint64) error {
	err := r.seek(start)
	for err == nil && !r.late {
		err = r.readRecord()
		if r.record.is(xlogBackupEnd) && r.record.backupStart() == backupStart {
			break
		}
	}
	return err
}

// seek moves to the start of a record or of a page.
func (r *walReader) seek(lsn uint64) error {
	if r.segmentSize == 0 || r.segmentSize%WALPageSize != 0 || lsn%recordAlignment != 0 {
		return errors.New("pg_control or backup_label is damaged")
	}
	r.position, r.previous = lsn, 0
	return r.loadPage()
}

// skipToSegment moves to the first record that begins in a segment or after it. It checks only the sizes of the files on the way.
func (r *walReader) skipToSegment(target uint64) error {
	for segment := r.position / r.segmentSize; segment < target; segment++ {
		if err := r.openSegment(segment); err != nil {
			return err
		}
		info, err := r.file.Stat()
		if err != nil {
			return err
		}
		if uint64(info.Size()) < r.segmentSize || r.timelineEnd < (segment+1)*r.segmentSize {
			return fmt.Errorf("segment %s is incomplete", info.Name())
		}
	}
	if err := r.seek(target * r.segmentSize); err != nil {
		return err
	}
	remaining := r.continuedBytes()
	if remaining < recordHeader && remaining > 0 && r.lengthAt(roundUp(longPageHeader+remaining, recordAlignment)) == 0 {
		r.position += r.segmentSize // the segment has only the rest of a WAL switch
		return nil
	}
	for remaining > 0 {
		part, err := r.readPart(remaining)
		if errors.Is(err, errAbandoned) {
			break
		}
		if err != nil {
			return err
		}
		remaining -= uint64(len(part))
	}
	r.position = roundUp(r.position, recordAlignment)
	return nil
}

// readUpTo calls visit after each record, until the reader has reached the position end.
func (r *walReader) readUpTo(ctx context.Context, end uint64, visit func()) error {
	for r.position < end {
		segment := r.segment
		if err := r.readRecord(); err != nil {
			return err
		}
		visit()
		if r.segment == segment {
			continue
		}
		stall.Advance(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// readRecord verifies the next complete record, and leaves its start in r.record.
func (r *walReader) readRecord() error {
	for {
		if err := r.tryRecord(); !errors.Is(err, errAbandoned) {
			return err
		}
	}
}

func (r *walReader) tryRecord() error {
	if err := r.enterPage(0); err != nil {
		return err
	}
	start := r.position
	length := r.lengthAt(start % WALPageSize)
	if length < recordHeader || start >= r.timelineEnd {
		return r.rejectRecord(start)
	}
	var sum uint32
	for done := uint64(0); done < length; {
		part, err := r.readPart(length - done)
		if err != nil {
			return err
		}
		copy(r.record[min(done, uint64(len(r.record))):], part)
		headerBytes := recordHeader - min(done, recordHeader)
		done += uint64(len(part))
		if done < recordHeader {
			continue
		}
		// In a recycled segment, old records with valid checksums can follow the last one that a standby has received.
		if r.previous != 0 && r.record.previous() != r.previous {
			return r.rejectRecord(start)
		}
		sum = addToChecksum(sum, part[headerBytes:])
	}
	if !r.record.matches(sum) {
		return r.rejectRecord(start)
	}
	r.previous = start
	r.position = roundUp(r.position, recordAlignment)
	if r.record.is(xlogSwitch) {
		r.position = roundUp(r.position, r.segmentSize)
	}
	return nil
}

func (r *walReader) rejectRecord(start uint64) error {
	r.position = start
	return fmt.Errorf("there is no valid record at %s", wal.FormatLSN(start))
}

// readPart returns as many of a record's remaining bytes as one page has.
func (r *walReader) readPart(remaining uint64) ([]byte, error) {
	if err := r.enterPage(remaining); err != nil {
		return nil, err
	}
	offset := r.position % WALPageSize
	part := r.page[offset:min(offset+remaining, WALPageSize)]
	r.position += uint64(len(part))
	return part, nil
}

// enterPage passes the page header if the position is at one. The page must continue a record with that many remaining bytes.
func (r *walReader) enterPage(remaining uint64) error {
	if r.position%WALPageSize != 0 {
		return nil
	}
	if err := r.loadPage(); err != nil {
		return err
	}
	if remaining > 0 && binary.NativeEndian.Uint16(r.page[2:])&overwriteFlag != 0 {
		return errAbandoned
	}
	if r.continuedBytes() != remaining {
		return fmt.Errorf("the page at %s does not continue the previous one", wal.FormatLSN(r.position))
	}
	r.position += pageHeaderSize(r.position, r.segmentSize)
	return nil
}

// pageMagic returns the version of the WAL's format.
func (r *walReader) pageMagic() uint16 { return binary.NativeEndian.Uint16(r.page[0:]) }

// continuedBytes returns how much of a record remained when the current page began.
func (r *walReader) continuedBytes() uint64 { return r.lengthAt(16) }

func (r *walReader) lengthAt(offset uint64) uint64 {
	return uint64(binary.NativeEndian.Uint32(r.page[offset:]))
}

// followsPageHeader reports whether lsn is the insert position on a page that has no record yet.
func followsPageHeader(lsn, segmentSize uint64) bool {
	offset := lsn % WALPageSize
	return offset == pageHeaderSize(lsn-offset, segmentSize)
}

func pageHeaderSize(address, segmentSize uint64) uint64 {
	if address%segmentSize == 0 {
		return longPageHeader
	}
	return shortPageHeader
}

// loadPage reads the page of the current position. A recycled page has an older address, and counts as missing.
func (r *walReader) loadPage() error {
	address := r.position - r.position%WALPageSize
	if err := r.openSegment(address / r.segmentSize); err != nil {
		return err
	}
	_, err := r.file.ReadAt(r.page[:], int64(address%r.segmentSize))
	isRecycled := err == nil && binary.NativeEndian.Uint64(r.page[pageAddressAt:]) != address
	if errors.Is(err, io.EOF) || isRecycled {
		return fmt.Errorf("segment %s lacks the page at %s", filepath.Base(r.file.Name()), wal.FormatLSN(address))
	}
	return err
}

// openSegment opens a segment on the newest timeline that has it. A timeline's first segment begins with a copy of its parent's WAL.
func (r *walReader) openSegment(segment uint64) error {
	if r.file != nil && r.segment == segment {
		return nil
	}
	r.close()
	if r.fetch != nil {
		file, err := r.fetch(segment)
		r.file, r.segment, r.timelineEnd = file, segment, math.MaxUint64
		return err
	}
	r.late = time.Now().After(r.deadline)
	address := segment * r.segmentSize
	var name string
	for i, timeline := range slices.Backward(r.history) {
		beginsLater, endsEarlier := r.history.Begin(i)/r.segmentSize > segment, timeline.End <= address
		if beginsLater || endsEarlier {
			continue
		}
		name = wal.SegmentAt(timeline.ID, segment, r.segmentSize).String()
		file, err := fsx.Open(filepath.Join(r.dir, "pg_wal", name))
		if !errors.Is(err, fs.ErrNotExist) {
			r.file, r.segment, r.timelineEnd = file, segment, timeline.End
			return err
		}
	}
	return fmt.Errorf("segment %s is missing", name)
}

func (r *walReader) close() {
	if r.file != nil {
		_ = r.file.Close() // it was only read
		r.file = nil
	}
}
