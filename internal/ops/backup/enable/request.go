package enable

import (
	"cmp"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// applyRequest returns the settings that result from req. Options that req omits keep their values.
func applyRequest(before settings.Stored, req api.BackupOnRequest, now time.Time) (next settings.Stored, unchanged bool, err error) {
	refuse := func(format string, args ...any) (settings.Stored, bool, error) {
		return next, false, cluster.Errorf(cluster.CodeBadRequest, format, args...)
	}
	if req.Store == "" && before.On && before.Settings.Store != "" {
		return refuse("backups are kept in %s: name that repository to change the schedule. "+
			"To use the data nodes' own disks instead, first run pgha backup off", before.Settings.Store)
	}
	store := pgbackrest.Store{Kind: pgbackrest.Directory}
	next = before
	next.On, next.Default, next.Settings.Store = true, req.Default, ""
	if req.Store != "" {
		if store, err = pgbackrest.ParseStore(req.Store); err != nil {
			return refuse("%s", err)
		}
		next.Settings.Store = store.String()
	}
	next.Settings.At = cmp.Or(req.At, before.Settings.At)
	next.Settings.Full = cmp.Or(cluster.CanonicalDays(req.Full), before.Settings.Full)
	next.Settings.KeepDays = cmp.Or(req.Keep, before.Settings.KeepDays)
	if err := pgbackrest.CheckIdentity(store.Kind, req.Identity, req.ClientID, req.Key != ""); err != nil {
		return refuse("%s", err)
	}
	if err := pgbackrest.CheckNoHostKey(req.HostKey); err != nil && store.Kind != pgbackrest.SFTP {
		return refuse("%s", err)
	}
	if former, err := pgbackrest.ParseStore(before.Settings.Store); err != nil || former.CA != store.CA {
		next.Secrets.CA = "" // it belongs to the former file
	}
	switch {
	case store.Kind == pgbackrest.SFTP: // withSSHKeys has checked both
		next.Secrets.Key = pgbackrest.Key{ID: req.HostKey, Secret: req.Key}
	case req.Identity:
		next.Secrets.Key = pgbackrest.IdentityKey(req.ClientID)
	case store.Kind == pgbackrest.Directory:
		next.Secrets.Key = pgbackrest.Key{}
	case req.Key != "" && store.Kind == pgbackrest.Azure:
		next.Secrets.Key.ID = ""
		next.Secrets.Key.Secret, err = pgbackrest.ParseAzureKey(req.Key)
		if err != nil {
			return refuse("%s", err)
		}
	case req.Key != "":
		next.Secrets.Key = pgbackrest.Key{ID: req.KeyID, Secret: req.Key}
	case before.Settings.Store != next.Settings.Store:
		return refuse("the repository needs an access key: pass it with --key-file, or use --identity on Azure")
	}
	if err := next.Secrets.Key.CheckForBackups(now); err != nil {
		return refuse("%s", err)
	}
	if next.Settings.Store != before.Settings.Store || next.Secrets != before.Secrets {
		next.KeyShown = time.Time{} // the recovery key changes
	}
	if err := next.Settings.Validate(); err != nil {
		return refuse("%s", err)
	}
	if !before.On || before.Settings.Store != next.Settings.Store {
		next.Since = now.UTC().Truncate(time.Second)
	}
	return next, next == before, nil
}

// isKeyChangeOnly reports whether next differs from before only in the access key or the CA.
func isKeyChangeOnly(before, next settings.Stored) bool {
	keyChanged := next.Secrets.Key != before.Secrets.Key || next.Secrets.CA != before.Secrets.CA
	next.Secrets.Key, next.Secrets.CA, next.KeyShown = before.Secrets.Key, before.Secrets.CA, before.KeyShown
	return before.On && keyChanged && next == before
}

// firstPassphrase returns the passphrase for all repositories of a cluster that has stored none yet.
// It is derived instead of random, so that a repeated command opens the repository that a failed attempt created.
func firstPassphrase(n *node.Node) (string, error) {
	key, err := deriveSecret(n, "repository passphrase", 26)
	return hex.EncodeToString(key), err
}

// deriveSecret returns the same bytes on each data node of a cluster.
func deriveSecret(n *node.Node, purpose string, length int) ([]byte, error) {
	secret, err := hkdf.Key(sha256.New, n.EncryptionKey[:], []byte(n.State.ClusterID), purpose, length)
	if err != nil {
		return nil, fmt.Errorf("derive the %s: %w", purpose, err)
	}
	return secret, nil
}
