// Package dropsearch reads the archived WAL to find when tables were dropped or truncated, or most of their rows changed, so that the
// operator knows the target for a restore. It needs disk space for one WAL file only, and restores no backup.
package dropsearch
