package gatekeeper

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"

	"pgha/internal/gate/kernel"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgprogress"
	"pgha/internal/pg/postgres"
)

// isReceivingTransfer reports whether pg_basebackup or pg_rewind fills the local data directory.
func (k *Keeper) isReceivingTransfer() bool {
	return k.n.Work(k.n.Config.Name).Kind == pgprogress.Transfer
}

// pausedTransfers returns a filter for the sessions of copies and rewinds whose peer may still return. They hold no lock of a client,
// and their end would discard hours of work. The filter asks PostgreSQL at most once.
func (k *Keeper) pausedTransfers(ctx context.Context) func(kernel.Session) bool {
	clients := sync.OnceValue(func() []netip.AddrPort { return k.transferClients(ctx) })
	return func(s kernel.Session) bool {
		switch {
		case s.UID != k.deps.Owners.Postgres.UID, s.IsPeerDead(patroni.TransferSilence):
			return false
		case s.Local.Port() == k.n.Config.Ports.Postgres:
			return slices.Contains(clients(), s.Remote)
		}
		return k.isReceivingTransfer()
	}
}

// transferClients returns the addresses of the pg_basebackup and pg_rewind sessions on this server, or its last result while the server
// is too busy to answer. That result has no lock, so only the job of reaperJob may call it.
func (k *Keeper) transferClients(ctx context.Context) []netip.AddrPort {
	if k.deps.Watcher.Latest().Stopping { // the shutdown waits for its WAL senders
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, reapInterval)
	defer cancel()
	err := k.n.ReadLocalPostgres(ctx, func(c *pgx.Conn) error {
		clients, err := postgres.TransferClients(ctx, c)
		if err == nil {
			k.knownTransfers = clients
		}
		return err
	})
	if err != nil {
		k.n.Log.Debug("cannot list the sessions of copies", "err", err)
	}
	return k.knownTransfers
}
