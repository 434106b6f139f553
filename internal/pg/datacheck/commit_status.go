package datacheck

import (
	"fmt"
	"regexp"
	"slices"
)

// pg_xact has two bits for each transaction, and no checksum.
const (
	transactionsPerByte = 4
	transactionsPerPage = transactionsPerByte * pageSize
	transactionsPerFile = 32 * transactionsPerPage
)

type commitStatus byte

const (
	// noStatus remains for a transaction that a crash has aborted, on some copies or on all.
	noStatus commitStatus = iota
	committed
	aborted
	// subcommitted lasts only while the parent transaction commits.
	subcommitted
)

var statusFilePattern = regexp.MustCompile(`^pg_xact/[0-9A-F]{4}$`)

func statusFileName(xid uint32) string { return fmt.Sprintf("pg_xact/%04X", xid/transactionsPerFile) }

// transactions is a range of transaction IDs, which may wrap around. from is included, and to is not.
type transactions struct{ from, to uint32 }

func precedes(a, b uint32) bool { return int32(a-b) < 0 }

func (t transactions) isEmpty() bool { return !precedes(t.from, t.to) }

func (t transactions) within(limit transactions) transactions {
	if precedes(t.from, limit.from) {
		t.from = limit.from
	}
	if precedes(limit.to, t.to) {
		t.to = limit.to
	}
	return t
}

// byFile splits the range where a file ends.
func (t transactions) byFile() (parts []transactions) {
	for !t.isEmpty() {
		first := t.from - t.from%transactionsPerFile
		part := t.within(transactions{first, first + transactionsPerFile})
		parts = append(parts, part)
		t.from = part.to
	}
	return parts
}

// statusFile is one copy's file in pg_xact.
type statusFile struct {
	node string
	data []byte
}

func (f statusFile) status(xid uint32) commitStatus {
	offset := int(xid % transactionsPerFile / transactionsPerByte)
	if offset >= len(f.data) {
		return noStatus
	}
	return commitStatus(f.data[offset] >> (xid % transactionsPerByte * 2) & 0b11)
}

// findDisputed returns the last transaction that has this status here, although it has committed in another file.
func (f statusFile) findDisputed(status commitStatus, all []statusFile, finished transactions) (uint32, bool) {
	for xid := finished.to - 1; !precedes(xid, finished.from); xid-- {
		if f.status(xid) == status && slices.ContainsFunc(all, func(other statusFile) bool { return other.status(xid) == committed }) {
			return xid, true
		}
	}
	return 0, false
}

func (f statusFile) finding(fault Fault, xid uint32) Finding {
	number := int64(xid % transactionsPerFile / transactionsPerPage)
	return Finding{Node: f.node, Fault: fault, Transaction: xid, Range: Range{File: statusFileName(xid), From: number, To: number + 1}}
}

// decideCommits names the damaged copies of one file. Every commit is in the WAL, so intact copies agree on which transactions have
// committed. A majority proves nothing, because a new replica inherits the damage of its source.
func decideCommits(files []statusFile, finished transactions) (found []Finding) {
	// A file with an impossible status was overwritten, so its commits are no evidence against the others.
	var credible []statusFile
	for _, f := range files {
		if xid, ok := f.findDisputed(subcommitted, files, finished); ok {
			found = append(found, f.finding(LostCommits, xid))
		} else {
			credible = append(credible, f)
		}
	}
	for _, f := range credible {
		if xid, ok := f.findDisputed(aborted, credible, finished); ok {
			for _, suspect := range credible {
				found = append(found, suspect.finding(ConflictingCommits, xid))
			}
			return found
		}
	}
	// A lost write, a zeroed sector and a short file all leave no status.
	for _, f := range credible {
		if xid, ok := f.findDisputed(noStatus, credible, finished); ok {
			found = append(found, f.finding(LostCommits, xid))
		}
	}
	return found
}
