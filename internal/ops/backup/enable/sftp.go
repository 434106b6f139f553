package enable

import (
	"context"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// withSSHKeys completes a request for an SSH server: Key becomes the private key, and HostKey the one fingerprint to store. It refuses
// a host key that the operator has not confirmed.
func withSSHKeys(ctx context.Context, n *node.Node, before settings.Stored, req api.BackupOnRequest) (api.BackupOnRequest, error) {
	store, err := pgbackrest.ParseStore(req.Store)
	if err != nil || store.Kind != pgbackrest.SFTP {
		return req, nil // applyRequest judges it
	}
	// An older primary could not archive there.
	if err := node.RequireOneVersion(n.World().Members); err != nil && store.String() != before.Settings.Store {
		return req, err
	}
	if err := store.CheckRelease(pgbackrest.InstalledRelease(ctx)); err != nil {
		return req, cluster.Errorf(cluster.CodeConflict, "%s", err)
	}
	var known pgbackrest.Key
	if former, err := pgbackrest.ParseStore(before.Settings.Store); err == nil && former.IsSameServer(store) {
		known = before.Secrets.Key
	}
	req.Key, err = chooseSSHKey(n, req.Key, known)
	if err != nil {
		return req, err
	}
	presented, err := store.ReadHostKey(ctx)
	if err != nil {
		return req, cluster.Errorf(cluster.CodeConflict, "%s", err)
	}
	if err := store.DecideHostKey(presented, known.ID, req.HostKey); err != nil {
		if known.ID == "" { // so that a script needs only one more attempt
			err = fmt.Errorf("%w\n%s", err, pgbackrest.Key{Secret: req.Key}.HowToAuthorize())
		}
		return req, cluster.Errorf(cluster.CodeConflict, "%s", err)
	}
	req.HostKey = presented.Fingerprint
	return req, nil
}

// chooseSSHKey prefers the operator's key, and then the one that the server knows. pgha's own is derived instead of random, so that
// every node and every attempt prints the same line for authorized_keys.
func chooseSSHKey(n *node.Node, given string, known pgbackrest.Key) (string, error) {
	if given != "" {
		key, err := pgbackrest.ParseSSHKey(given)
		if err != nil {
			return "", cluster.Errorf(cluster.CodeBadRequest, "%s", err)
		}
		return key, nil
	}
	if known.Secret != "" {
		return known.Secret, nil
	}
	seed, err := deriveSecret(n, "repository SSH key", pgbackrest.SSHKeySeedBytes)
	if err != nil {
		return "", err
	}
	return pgbackrest.NewSSHKey(seed)
}

// sshSteps returns the lines of a plan about the keys of an SSH server, or nothing for another repository.
func sshSteps(next settings.Stored) []string {
	if next.Secrets.Key.AuthorizedKeysLine() == "" {
		return nil
	}
	trust := "Only a server with the host key " + next.Secrets.Key.ID + " is trusted."
	return append([]string{trust}, strings.Split(next.Secrets.Key.HowToAuthorize(), "\n")...)
}
