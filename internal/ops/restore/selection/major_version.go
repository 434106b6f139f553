package selection

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

// MajorOf returns a backup's PostgreSQL major version, or 0 if unknown.
func MajorOf(b pgbackrest.Backup) int {
	version, _, _ := strings.Cut(b.Archive, "-")
	major, _ := strconv.Atoi(version) // 0 on error
	return major
}

// archiveNumber returns the place of a backup's archive among those of its repository, which no clock affects.
func archiveNumber(b pgbackrest.Backup) int {
	_, text, _ := strings.Cut(b.Archive, "-")
	number, _ := strconv.Atoi(text) // 0 on error
	return number
}

// SplitByMajor separates the backups that a major version can read from the others.
func SplitByMajor(all []pgbackrest.Backup, major int) (usable, other []pgbackrest.Backup) {
	for _, b := range all {
		if version := MajorOf(b); version == 0 || major == 0 || version == major {
			usable = append(usable, b)
		} else {
			other = append(other, b)
		}
	}
	return usable, other
}

// decideFormerMajor returns a refusal that explains how to restore a time when the cluster ran another major version, or nil if
// no such backup reaches that time.
func decideFormerMajor(former []pgbackrest.Backup, at time.Time, config string) error {
	for _, b := range slices.Backward(former) {
		if !at.IsZero() && !at.Before(RestorableFrom(b)) {
			return cluster.Errorf(cluster.CodeConflict, "the cluster ran PostgreSQL %d then, whose data this version cannot read. On a host with postgresql-%d, as postgres, into an empty directory DIR: pgbackrest --config=%s --stanza=%s --repo=%d --set=%s --pg1-path=DIR --archive-mode=off --type=time --target='%s' restore",
				MajorOf(b), MajorOf(b), config, pgbackrest.Stanza, b.Repo, b.Label, at.UTC().Format("2006-01-02 15:04:05+00"))
		}
	}
	return nil
}

// decideArchive returns the archive that covers a time, or the latest state if at is zero. Each major upgrade or rollback starts
// a new archive, most recently at changed. ended reports whether the cluster has since left the archive.
func decideArchive(backups []pgbackrest.Backup, at, changed time.Time) (archive string, ended bool) {
	last := backups[len(backups)-1]
	base := last
	if !at.IsZero() {
		base = backups[0]
		for _, b := range backups {
			if !at.Before(RestorableFrom(b)) {
				base = b
			}
		}
	}
	return base.Archive, base.Archive != last.Archive || changed.After(last.Stop)
}
