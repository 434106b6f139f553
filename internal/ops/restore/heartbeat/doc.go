// Package heartbeat commits a row on the primary regularly while backups are on. PostgreSQL reaches a target time only when it
// sees a later commit, so heartbeats make quiet periods restorable. They also show how recent a restored copy is, and how many
// transactions a restore discards.
//
// A heartbeat never waits for a standby.
package heartbeat
