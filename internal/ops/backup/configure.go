package backup

import (
	"errors"

	"pgha/internal/base/host"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// storeNumber is the repository in a store that all data nodes reach. Those with the
// numbers before it are on their own disks.
const storeNumber = 3

// Secrets open a store. They are not needed for the nodes' own disks.
type Secrets struct {
	Passphrase string         `json:"passphrase"` // of the repository; it cannot be changed
	Key        pgbackrest.Key `json:"key"`
}

// Configure gives what pgBackRest is told on a data node, and the number of the repository
// to which it makes backups. disks are those that hold copies where there is no store.
func Configure(n *node.Node, s Settings, secrets Secrets, disks []pgbackrest.Repo) (pgbackrest.Config, int, error) {
	c := pgbackrest.Config{
		Repos:   disks,
		DataDir: n.Config.Postgres.DataDir, SocketDir: n.Paths.PostgresSocket(), Port: n.Config.Ports.Postgres,
		LockDir: n.Paths.BackupRun(), Processes: max(1, host.CPUs()/2), // the rest is PostgreSQL's
		Connect: n.Paths.BackupConnect(),
	}
	if s.Store == "" {
		for _, r := range disks {
			if r.Host == "" {
				return c, r.Number, nil
			}
		}
		return c, 0, nil // others hold them
	}
	store, err := pgbackrest.ParseStore(s.Store)
	if err != nil {
		return pgbackrest.Config{}, 0, err
	}
	if secrets.Passphrase == "" { // nobody can tell where a mounted directory is
		return pgbackrest.Config{}, 0, errors.New("what may leave the host has to be encrypted: there is no passphrase")
	}
	c.Repos = []pgbackrest.Repo{{Number: storeNumber, Store: store, ID: n.State.ClusterID, Passphrase: secrets.Passphrase, Key: secrets.Key, KeepDays: s.Keep()}}
	c.Repos[0].CIFS = store.NeedsCIFS()
	return c, storeNumber, nil
}
