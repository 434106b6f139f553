package api

import "time"

// ImportRequest checks, starts or continues the import of a database from another PostgreSQL server.
type ImportRequest struct {
	Source         string   `json:"source"`             // a postgresql:// URL, including the password
	Database       string   `json:"database,omitempty"` // the name in this cluster; default: the source's name
	Offline        bool     `json:"offline,omitempty"`  // dump and restore instead of logical replication
	SkipExtensions []string `json:"skip_extensions,omitempty"`
	Locale         string   `json:"locale,omitempty"`      // of the new database; default: the source's
	SkipCounts     bool     `json:"skip_counts,omitempty"` // offline: do not compare the copy with the source
}

// ImportEndRequest finishes or aborts an import.
type ImportEndRequest struct {
	Database   string `json:"database,omitempty"`    // optional if there is only one import
	SkipCounts bool   `json:"skip_counts,omitempty"` // finish: do not compare the copy with the source
	Force      bool   `json:"force,omitempty"`       // abort: succeed even if the slot remains on the source
}

// ImportCheck describes a source database.
type ImportCheck struct {
	Source    string   `json:"source"` // host, port and database
	Version   string   `json:"version"`
	Bytes     uint64   `json:"bytes"`
	Tables    int      `json:"tables"`
	Obstacles []string `json:"obstacles"` // each prevents the import
	Notes     []string `json:"notes"`
}

// ImportPhase is the stage that an import has reached.
type ImportPhase string

// The phases of an import.
const (
	ImportPreparing   ImportPhase = "preparing"   // the schema or the dump is being restored
	ImportReplicating ImportPhase = "replicating" // the subscription exists
	ImportComplete    ImportPhase = "complete"    // all data has arrived, and clients may be using it
	ImportAborting    ImportPhase = "aborting"
)

// Import is the state of an import.
type Import struct {
	Database      string      `json:"database"`
	Source        string      `json:"source"` // host, port and database
	Phase         ImportPhase `json:"phase"`
	Started       time.Time   `json:"started"`
	Slot          string      `json:"slot,omitempty"` // on the source; also the name of the publication
	Tables        int         `json:"tables"`         // in the subscription
	TablesCopied  int         `json:"tables_copied"`
	LagBytes      uint64      `json:"lag_bytes"`
	RetainedBytes uint64      `json:"retained_bytes"` // WAL that the slot retains on the source
	Problem       string      `json:"problem,omitempty"`
	// Comparison is set after a cutover or its rehearsal has compared the copy with the source.
	Comparison *ImportComparison `json:"comparison,omitempty"`
}

// ImportComparison accounts for every table, sequence, materialized view and foreign table of the source, and for its large objects.
type ImportComparison struct {
	Equal     int               `json:"equal"`
	Different []string          `json:"different"` // each with the kind of difference
	LeftOut   map[string]string `json:"left_out"`  // the reason, by name
	Seconds   float64           `json:"seconds"`
	// A rehearsal estimates the downtime without two parts: the copy of PendingBytes, and the refresh of materialized views.
	DowntimeSeconds float64 `json:"downtime_seconds,omitempty"`
	PendingBytes    uint64  `json:"pending_bytes,omitempty"`
}
