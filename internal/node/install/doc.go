// Package install sets up a host as a node and resets it. It runs preflight checks, writes the files for init and join, adopts an
// existing PostgreSQL and defines the systemd unit's sandbox. It also checks the files before the daemon uses them, and restores
// lost ones.
//
// The package works without a daemon and leaves all steps that need a cluster to the daemon. The host stays in
// [config.PhasePreparing] until all files are written, so an interrupted setup can be retried or undone.
package install
