package databases

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/sqladmin"
)

const (
	// wraparoundStop is the age at which PostgreSQL assigns no more transaction or multixact IDs.
	wraparoundStop = 1<<31 - 1 - 3_000_000
	// commitStuckAfter is far above the round trip to a slow standby.
	commitStuckAfter = 10 * time.Second
)

// health is the last sample of the local server. Its times are those of [postgres.Probe].
type health struct {
	postgres.Health
	at, commitSeenAt   time.Duration
	inodes, freeInodes uint64
}

// next returns the following sample, and remembers when its waiting commit was first seen.
func (h health) next(sample postgres.Health, at time.Duration) health {
	if sample.WaitingCommit == "" || sample.WaitingCommit != h.WaitingCommit {
		h.commitSeenAt = at
	}
	h.Health, h.at = sample, at
	return h
}

// inodesOf returns zeros if the file system has no limit or cannot be read.
func inodesOf(dir string) (total, free uint64) {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return 0, 0
	}
	return st.Files, st.Ffree
}

// conditions judges the sample. p is the latest probe.
func (h health) conditions(node string, p postgres.Probe) []api.Condition {
	var out []api.Condition
	primary := p.Kind == postgres.Primary
	add := func(kind string, blocks bool, remedy, format string, args ...any) {
		out = append(out, api.Condition{Kind: kind, Text: fmt.Sprintf(format, args...), Remedy: remedy, BlocksWrites: blocks && primary})
	}
	if age := max(h.XIDAge, h.MultiXactAge); primary && age > api.WraparoundWarning {
		ids := "transaction"
		if h.MultiXactAge > h.XIDAge {
			ids = "multixact"
		}
		remedy := "end old transactions, prepared ones too, and drop unused replication slots, then: pgha psql -d " +
			sqladmin.QuoteShell(h.OldestDatabase) + " -c 'VACUUM (FREEZE)'"
		add(api.ConditionWraparound, age >= wraparoundStop, remedy,
			"the %s ID age of database %q is %d million, and wraparound protection stops writes at %d million",
			ids, h.OldestDatabase, age/1_000_000, wraparoundStop/1_000_000)
	}
	if waited := h.at - h.commitSeenAt; p.SyncWaiting > 0 && waited >= commitStuckAfter {
		add(api.ConditionCommitWait, true, "check the replica and its network: pgha logs postgres, on the replica",
			"a commit has waited %d s for a synchronous replica", waited/time.Second)
	}
	if h.ClientSlots > 0 && h.Connections*100 >= h.ClientSlots*api.ConnectionsCritical {
		add(api.ConditionConnections, h.Connections >= h.ClientSlots, "close sessions or raise max_connections: pgha doctor explain connections",
			"%d of %d connection slots are in use, and new clients are refused at the limit", h.Connections, h.ClientSlots)
	}
	if h.freeInodes < h.inodes/100*api.InodesCritical {
		add(api.ConditionInodes, h.freeInodes == 0, "pgha doctor explain disk-files",
			"the data disk has %d of %d inodes left", h.freeInodes, h.inodes)
	}
	if h.ChecksumFailures > 0 {
		add(api.ConditionChecksums, false, "pgha doctor explain checksums", "PostgreSQL counts %d page checksum failures", h.ChecksumFailures)
	}
	if primary && h.LostSlot != "" {
		drop := fmt.Sprintf(`pgha psql --node %s -c "SELECT pg_drop_replication_slot('%s')"`, node, h.LostSlot) // slot names need no quoting
		add(api.ConditionSlots, false, "its consumer needs a new copy; drop the slot: "+drop,
			"replication slot %s has lost required WAL", h.LostSlot)
	}
	return out
}
