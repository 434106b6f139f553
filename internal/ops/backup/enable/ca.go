package enable

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// readStorableCA returns the certificates of a repository's ca=FILE on this host, or "". An older node would drop them from the
// settings, so none are stored during an upgrade.
func readStorableCA(n *node.Node, location string) string {
	store, err := pgbackrest.ParseStore(location)
	if err != nil || node.RequireOneVersion(n.World().Members) != nil {
		return ""
	}
	return store.ReadCA()
}

// secretsForPeers omits the CA while a member runs another version of pgha. Each node then reads its own file.
func secretsForPeers(n *node.Node, v settings.Stored) settings.Secrets {
	if node.RequireOneVersion(n.World().Members) != nil {
		v.Secrets.CA = ""
	}
	return v.Secrets
}

// StoreCAJob adds the repository's CA to settings that only name its file, as those of 0.6.0 do. Only the primary does that, because
// its archiving shows that its file is right.
func (e *Enabler) StoreCAJob() schedule.Job {
	lacksCA := func(v settings.Stored) bool {
		if !v.IsOnWithExternalRepo() || v.Secrets.CA != "" {
			return false
		}
		store, err := pgbackrest.ParseStore(v.Settings.Store)
		return err == nil && store.CA != ""
	}
	return schedule.Job{
		Name: "store the repository's CA", Every: time.Minute,
		While: func() bool {
			v, _ := e.settings.Get()
			return lacksCA(v) && e.n.AdmitsWriters()
		},
		Run: func(ctx context.Context) error {
			v, revision := e.settings.Get()
			ca := readStorableCA(e.n, v.Settings.Store)
			if !lacksCA(v) || ca == "" {
				return nil
			}
			v.Secrets.CA = ca
			if err := e.settings.Put(ctx, v, revision); err != nil {
				return err
			}
			e.n.Event(api.EventConfig, "", api.ActorPgha, "the CA of the backup repository is now part of the cluster's settings. "+
				"A recovery key from before still needs its file; pgha backup key prints one that does not")
			return nil
		},
	}
}
