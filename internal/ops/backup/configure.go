package backup

import (
	"errors"

	"pgha/internal/base/host"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// externalRepo is the number of the repository that all data nodes share. Lower numbers are node-local repositories.
const externalRepo = 3

// Secrets are the credentials of an external repository. Node-local repositories need none.
type Secrets struct {
	Passphrase string         `json:"passphrase"` // of the repository; it cannot be changed
	Key        pgbackrest.Key `json:"key"`
}

// BuildConfig returns a data node's pgBackRest configuration and the number of the repository that it backs up to. disks are the
// node-local repositories, used if no external repository is set.
func BuildConfig(n *node.Node, s Settings, secrets Secrets, disks []pgbackrest.Repo) (pgbackrest.Config, int, error) {
	c := pgbackrest.Config{
		Repos:   disks,
		DataDir: n.Config.Postgres.DataDir, SocketDir: n.Paths.PostgresSocket(), Port: n.Config.Ports.Postgres,
		LockDir: n.Paths.BackupRun(), Processes: copyProcesses(host.CPUs(), pgbackrest.Directory),
		SSHCommand: n.Paths.BackupConnect(),
	}
	if s.Store == "" {
		for _, r := range disks {
			if r.Host == "" {
				return c, r.Number, nil
			}
		}
		return c, 0, nil // this node has no repository
	}
	store, err := pgbackrest.ParseStore(s.Store)
	if err != nil {
		return pgbackrest.Config{}, 0, err
	}
	if secrets.Passphrase == "" { // even a directory may be a remote mount
		return pgbackrest.Config{}, 0, errors.New("an external repository must be encrypted, but there is no passphrase")
	}
	c.Repos = []pgbackrest.Repo{{Number: externalRepo, Store: store, ID: n.State.ClusterID,
		Passphrase: secrets.Passphrase, Key: secrets.Key, RetentionDays: s.RetentionDays()}}
	c.Repos[0].CIFS = store.NeedsCIFS()
	c.Processes = copyProcesses(host.CPUs(), store.Kind)
	return c, externalRepo, nil
}
