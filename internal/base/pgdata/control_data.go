package pgdata

import (
	"fmt"
	"strconv"
	"strings"
)

// Control is what pg_controldata prints about a data directory's pg_control file. That program knows the whole layout of its own
// version of PostgreSQL, whereas control.go decodes only fields that have the same place in all supported versions.
type Control struct {
	Version     int    // of the file's format: 1300 for PostgreSQL 13 to 16, then 1700, 1800
	State       string // for example "shut down"
	Checkpoint  string // LSN of the latest checkpoint
	Timeline    uint32 // of the latest checkpoint
	SegmentSize uint64 // of a WAL segment, in bytes
	Checksums   bool   // data pages have checksums
	// Limits are the five settings that must not be lower during recovery, by their names in postgresql.conf.
	Limits map[string]string
	// WALSettings are wal_level, wal_log_hints and track_commit_timestamp.
	WALSettings map[string]string
}

// ParseControlData parses the untranslated output of pg_controldata. Every field of [Control] must be present.
func ParseControlData(output string) (Control, error) {
	fields := map[string]string{}
	for line := range strings.Lines(output) {
		name, value, _ := strings.Cut(line, ":")
		fields[name] = strings.TrimSpace(value)
	}
	var invalid []string
	text := func(name string) string {
		if fields[name] == "" {
			invalid = append(invalid, name)
		}
		return fields[name]
	}
	number := func(name string, minimum uint64) uint64 {
		n, err := strconv.ParseUint(fields[name], 10, 32)
		if err != nil || n < minimum {
			invalid = append(invalid, name)
		}
		return n
	}
	limit := func(name string) string { return strconv.FormatUint(number(name+" setting", 0), 10) }
	c := Control{
		Version:     int(number("pg_control version number", 1)),
		State:       text("Database cluster state"),
		Checkpoint:  text("Latest checkpoint location"),
		Timeline:    uint32(number("Latest checkpoint's TimeLineID", 1)),
		SegmentSize: number("Bytes per WAL segment", 1),
		Checksums:   number("Data page checksum version", 0) != 0,
		Limits: map[string]string{
			"max_connections":           limit("max_connections"),
			"max_worker_processes":      limit("max_worker_processes"),
			"max_wal_senders":           limit("max_wal_senders"),
			"max_prepared_transactions": limit("max_prepared_xacts"),
			"max_locks_per_transaction": limit("max_locks_per_xact"),
		},
		WALSettings: map[string]string{},
	}
	for _, name := range []string{"wal_level", "wal_log_hints", "track_commit_timestamp"} {
		c.WALSettings[name] = text(name + " setting")
	}
	if len(invalid) > 0 {
		return Control{}, fmt.Errorf("pg_controldata printed no valid %q", invalid[0])
	}
	return c, nil
}
