// Package archivewal makes the primary archive its newest commits, and waits until they are in the repository.
//
// The wait has no fixed limit: it ends when the archiver has made no progress for [StallLimit].
package archivewal
