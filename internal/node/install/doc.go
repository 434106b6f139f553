// Package install makes a host a node, and none again: it looks whether the host can be
// one, writes what init and join have agreed on, takes a PostgreSQL over that is there
// already, says what the unit may do, and undoes all of it at a reset. Before a daemon uses
// what is on disk, it looks who else could have read or written it.
//
// It works without a daemon, and leaves everything that needs a cluster to one. Until
// all is written the host's state says that it is being prepared ([config.PhasePreparing]):
// whatever was interrupted can be run again, or undone.
package install
