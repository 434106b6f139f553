package pgbouncer

import "fmt"

// These functions take a version such as 1.24.1, and report false for an empty or unknown one.

// TracksIntervalStyle reports whether PgBouncer restores a client's IntervalStyle for each transaction, as every version does with
// DateStyle and TimeZone.
func TracksIntervalStyle(version string) bool { return isAtLeast(version, 20) }

// HasPeering reports whether PgBouncer forwards cancel requests to peers, with the key layout of 1.21.
func HasPeering(version string) bool { return isAtLeast(version, 21) }

// HasAuthDatabase reports whether PgBouncer looks up all passwords in one database. Its auth_dbname had faults before 1.21.
func HasAuthDatabase(version string) bool { return isAtLeast(version, 21) }

// TracksPreparedStatements reports whether a client's protocol-level prepared statements outlive a transaction. PgBouncer 1.21
// tracks them too, but does not notice that the reset deallocates them.
func TracksPreparedStatements(version string) bool { return isAtLeast(version, 22) }

// isAtLeast reports whether version is 1.wantMinor or newer.
func isAtLeast(version string, wantMinor int) bool {
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	return err == nil && (major > 1 || major == 1 && minor >= wantMinor)
}
