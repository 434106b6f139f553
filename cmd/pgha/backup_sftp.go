package main

import (
	"os"

	"github.com/urfave/cli/v2"

	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/pg/pgbackrest"
)

const hostKeyFlag = "host-key"

// hostKeyToConfirm returns the fingerprint for pgha backup on. Without the flag, the operator confirms that of a new server together
// with the plan. A changed key always needs the flag, and the daemon refuses it otherwise.
func hostKeyToConfirm(c *cli.Context, store pgbackrest.Store) (string, error) {
	if given := c.String(hostKeyFlag); given != "" || store.Kind != pgbackrest.SFTP {
		return given, nil
	}
	showsPlan := isDryRun(c) || !canSkipPrompt(c) && !c.Bool("restart") && isTerminal(os.Stdin)
	if !showsPlan {
		return "", nil
	}
	backups, err := backupStatus(c)
	if err != nil {
		return "", err
	}
	if current, err := pgbackrest.ParseStore(backups.Store); err == nil && current.IsSameServer(store) {
		return "", nil
	}
	key, err := store.ReadHostKey(c.Context)
	if err != nil {
		return "", err
	}
	say(os.Stderr, "The host key of %s is %s; %s", store.Endpoint, key.Fingerprint, key.HowToCompare())
	return key.Fingerprint, nil
}

// withHostKey checks the SSH server of a recovery key, and applies --host-key.
func withHostKey(c *cli.Context, key recoverybundle.RecoveryKey) (recoverybundle.RecoveryKey, error) {
	store, _ := pgbackrest.ParseStore(key.Store) // the restore reports an invalid URL
	if store.Kind != pgbackrest.SFTP {
		return key, pgbackrest.CheckNoHostKey(c.String(hostKeyFlag))
	}
	presented, err := store.ReadHostKey(c.Context)
	if err != nil {
		return key, err
	}
	if err := store.DecideHostKey(presented, key.Secrets.Key.ID, c.String(hostKeyFlag)); err != nil {
		return key, err
	}
	key.Secrets.Key.ID = presented.Fingerprint
	return key, nil
}
