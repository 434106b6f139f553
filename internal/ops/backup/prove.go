package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbackrest"
)

// ProveTask tests a repository from one node, before the cluster switches to it.
var ProveTask = node.Task[ProveRequest, node.None]{Name: "prove-repository"}

// ProveRequest names a repository and the extent of its test.
type ProveRequest struct {
	Settings Settings   `json:"settings"`
	Secrets  Secrets    `json:"secrets"`
	Level    proofLevel `json:"level"`
}

// proofLevel is the extent of a repository test. Each level includes the lower ones.
type proofLevel int

const (
	proveNothing     proofLevel = iota
	proveAccess                 // write, list, read and delete
	proveSmallBackup            // a backup without the databases
	proveFullBackup
)

// decideProof chooses the test that must pass before next replaces before.
func decideProof(before, next stored) proofLevel {
	moves := before.Settings.Store != next.Settings.Store
	switch {
	case next.Settings.Store == "":
		return proveNothing // the nodes' own disks never replace a repository that is in use
	case moves && before.On && !before.Paused:
		return proveFullBackup
	case moves || !before.On:
		return proveSmallBackup // no WAL is archived now, so a long test would only delay the protection
	case before.Secrets != next.Secrets:
		return proveAccess
	}
	return proveNothing // a full repository must still accept a shorter retention
}

// proveStore tests the repository from the replicas that answered, and then from the primary, whose test can take long.
func proveStore(ctx context.Context, n *node.Node, r *ops.Run, o beginning, replicas []cluster.Member) error {
	for _, m := range append(replicas, o.primary) {
		req := ProveRequest{Settings: o.next.Settings, Secrets: o.next.Secrets, Level: proveAccess}
		if m.Name == o.primary.Name {
			req.Level = o.proof
		}
		r.Say("%s: testing the repository: %s", m.Name, req.Level.steps())
		_, err := ops.WithProgress(r, m.Name, func() (float64, string) {
			p, _ := ProgressTask.On(ctx, n, m, node.None{}) // ProveTask reports a node that fails
			return p.Done, ""
		}, func() (node.None, error) { return ProveTask.On(ctx, n, m, req) })
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return err
		case strings.Contains(err.Error(), "does not know the task"):
			r.Say("%s runs an older pgha and skips this test", m.Name)
		default:
			return cluster.Refusal(cluster.CodeConflict, "%s failed the test on %s, so the backup settings are unchanged: %s",
				o.next.Settings.Store, m.Name, err)
		}
	}
	return nil
}

func (l proofLevel) steps() string {
	switch l {
	case proveFullBackup:
		return "write, list, read, delete and a full test backup"
	case proveSmallBackup:
		return "write, list, read, delete and a small test backup"
	}
	return "write, list, read and delete"
}

// prove runs [ProveTask] on this node.
func (b *Backups) prove(ctx context.Context, req ProveRequest) (none node.None, err error) {
	store, err := pgbackrest.ParseStore(req.Settings.Store)
	if err != nil {
		return none, cluster.Refusal(cluster.CodeBadRequest, "%s", err)
	}
	_, err = os.Stat(filepath.Join(b.n.Config.Postgres.DataDir, "global", "pg_control"))
	if errors.Is(err, fs.ErrNotExist) && req.Level == proveAccess {
		return none, nil // a replica that is still being copied cannot create a stanza
	}
	if !b.proving.TryLock() {
		return none, cluster.Refusal(cluster.CodeConflict, "another pgha backup on is testing a repository: wait until it has finished")
	}
	defer b.proving.Unlock()
	file := b.n.Paths.BackupConf() + ".test"
	proof := pgbackrest.Proof{Runner: b.runner(file)}
	_, err = b.configure(file, stored{Settings: req.Settings, Secrets: req.Secrets}, func(c *pgbackrest.Config) {
		proof.Repo = c.Repos[0]
		c.ForProof()
	})
	if err != nil {
		return none, err
	}
	defer func() { err = errors.Join(err, os.Remove(file)) }()
	if err = proof.Access(ctx); err == nil && req.Level > proveAccess {
		defer b.made.note(0)
		err = proof.Backup(ctx, req.Level == proveFullBackup, b.made.note)
	}
	if err != nil {
		return none, cluster.Refusal(cluster.CodeConflict, "%s", err)
	}
	if store.Kind == pgbackrest.Directory {
		_ = fsx.RemoveAll(proof.Dir()) // only empty directories remain, and a share may deny root access
	}
	return none, nil
}
