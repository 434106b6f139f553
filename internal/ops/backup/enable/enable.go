// Package enable turns backups on and off: pgha backup on, pgha backup off, and the default backups that start when a second data
// node has joined.
//
// Invariants:
//
//   - An external repository is tested from the data nodes before the settings change.
//   - Another tool's archiving is never replaced.
//   - Turning backups off deletes no backup, and keeps the passphrase.
//   - While a restore overwrites the database, only the access key may change.
package enable

import (
	"sync"

	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops/backup/localrepo"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
)

// Enabler implements the operations and tasks that turn backups on and off.
type Enabler struct {
	n        *node.Node
	settings *settings.Cache
	repos    *repository.Access
	local    *localrepo.Maintainer
	taker    *take.Taker
	programs *programs.Manager // installs pgBackRest

	probeMu sync.Mutex // held while a repository is tested
}

// New returns an Enabler. It starts no background work.
func New(
	n *node.Node, cache *settings.Cache, repos *repository.Access, local *localrepo.Maintainer, taker *take.Taker,
	installer *programs.Manager,
) *Enabler {
	return &Enabler{n: n, settings: cache, repos: repos, local: local, taker: taker, programs: installer}
}
