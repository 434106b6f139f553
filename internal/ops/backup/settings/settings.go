// Package settings holds the cluster's backup settings and its published backup status, both in etcd.
//
// Invariants:
//
//   - The settings are encrypted with the data nodes' key, so write access to etcd is not enough to redirect WAL.
//   - Each data node keeps a copy on disk, so that it archives WAL after a start without a quorum.
//   - [Cache.Put] changes the settings only at the revision that the caller has read.
//   - A status from before backups were turned off or suspended is never published afterwards.
package settings

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"pgha/internal/pg/pgbackrest"
)

// Settings are the repository, schedule and retention of backups. Empty fields take their defaults.
type Settings struct {
	// Store is a URL for [pgbackrest.ParseStore], or "" for node-local repositories.
	Store string `json:"store,omitempty"`
	// At is the time of day in the host's time zone. The default is 02:00.
	At string `json:"at,omitempty"`
	// Full lists the weekdays with a full backup; the others get an incremental backup. The default is "sun", or "sun,wed" for
	// node-local repositories.
	Full string `json:"full,omitempty"`
	// KeepDays is the PITR window. The default is 14, or 3 for node-local repositories. The repository needs space for this
	// period plus the interval between full backups.
	KeepDays int `json:"keep_days,omitempty"`
	// From is the preferred backup source: replica or primary.
	From string `json:"from,omitempty"`
}

// Defaults of the settings.
const (
	defaultAt                 = "02:00"
	defaultFullDays           = "sun"
	defaultLocalFullDays      = "sun,wed" // the disk must hold all WAL since the second-newest full backup
	defaultRetentionDays      = 14
	defaultLocalRetentionDays = 3
)

// MaxRetentionDays is the longest retention.
const MaxRetentionDays = 3650

// Values of [Settings.From].
const (
	fromReplica = "replica"
	FromPrimary = "primary"
)

// RetentionDays returns KeepDays or its default.
func (s Settings) RetentionDays() int {
	if s.Store == "" {
		return cmp.Or(s.KeepDays, defaultLocalRetentionDays)
	}
	return cmp.Or(s.KeepDays, defaultRetentionDays)
}

func (s Settings) fullDays() string {
	if s.Store == "" {
		return cmp.Or(s.Full, defaultLocalFullDays)
	}
	return cmp.Or(s.Full, defaultFullDays)
}

// Validate reports everything that is wrong with the settings.
func (s Settings) Validate() error {
	var errs []error
	if s.Store != "" {
		_, err := pgbackrest.ParseStore(s.Store)
		errs = append(errs, err)
	}
	if s.KeepDays < 0 || s.KeepDays > MaxRetentionDays {
		errs = append(errs, fmt.Errorf("backups are kept for 1 to %d days, not %d", MaxRetentionDays, s.KeepDays))
	}
	if !slices.Contains([]string{"", fromReplica, FromPrimary}, s.From) {
		errs = append(errs, fmt.Errorf("backups are taken on the %s or the %s, not %q", fromReplica, FromPrimary, s.From))
	}
	_, err := s.Timetable(0)
	return errors.Join(append(errs, err)...)
}

// DescribeSchedule formats the schedule and the retention.
func (s Settings) DescribeSchedule() string {
	return fmt.Sprintf("daily after %s, full on %s; retention %d days",
		cmp.Or(s.At, defaultAt), s.fullDays(), s.RetentionDays())
}

// Secrets are the credentials of an external repository. Node-local repositories need none.
type Secrets struct {
	Passphrase string         `json:"passphrase"` // of the repository; it cannot be changed
	Key        pgbackrest.Key `json:"key"`
	// CA holds the certificates of the URL's ca=FILE, so that a new host does not need that file.
	CA string `json:"ca,omitempty"`
}
