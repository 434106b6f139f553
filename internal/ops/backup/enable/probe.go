package enable

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/base/reasons"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
	"pgha/internal/pg/pgbackrest"
)

// ProbeTask tests a repository from one node, before the cluster switches to it.
var ProbeTask = node.Task[ProbeRequest, node.None]{Name: "prove-repository"}

// ProbeRequest names a repository and the extent of its test.
type ProbeRequest struct {
	Settings settings.Settings `json:"settings"`
	Secrets  settings.Secrets  `json:"secrets"`
	Level    probeLevel        `json:"level"`
}

// probeLevel is the extent of a repository test. Each level includes the lower ones.
type probeLevel int

const (
	probeNone        probeLevel = iota
	probeAccess                 // write, list, read and delete
	probeSmallBackup            // a backup without the databases
	probeFullBackup
)

// decideProbeLevel chooses the test that must pass before next replaces before.
func decideProbeLevel(before, next settings.Stored) probeLevel {
	repoChanged := before.Settings.Store != next.Settings.Store
	switch {
	case next.Settings.Store == "":
		return probeNone // the nodes' own disks never replace a repository that is in use
	case repoChanged && before.On && !before.Paused:
		return probeFullBackup
	case repoChanged || !before.On:
		return probeSmallBackup // no WAL is archived now, so a long test would only delay the protection
	case before.Secrets != next.Secrets:
		return probeAccess
	}
	return probeNone // a test would fail on a full repository, and so prevent shortening its retention
}

// probeFromAllNodes tests the repository from the reachable replicas, and then from the primary, whose test can take long.
func probeFromAllNodes(ctx context.Context, n *node.Node, r *ops.Run, c change, replicas []cluster.Member) error {
	for _, m := range append(replicas, c.primary) {
		req := ProbeRequest{Settings: c.next.Settings, Secrets: secretsForPeers(n, c.next), Level: probeAccess}
		if m.Name == c.primary.Name {
			req.Level = c.probe
		}
		r.Report("%s: testing the repository: %s", m.Name, req.Level.steps())
		_, err := ops.WithProgress(r, m.Name, func() (float64, string) {
			p, _ := take.ProgressTask.RunOn(ctx, n, m, node.None{}) // ProbeTask reports node failures
			return p.Done, ""
		}, func() (node.None, error) { return ProbeTask.RunOn(ctx, n, m, req) })
		switch {
		case err == nil: // passed
		case ctx.Err() != nil:
			return err
		case errors.Is(err, reasons.UnknownTask):
			r.Report("%s runs an older pgha and skips this test", m.Name)
		default:
			return cluster.Errorf(cluster.CodeConflict, "%s failed the test on %s, so the backup settings are unchanged: %s",
				c.next.Settings.Store, m.Name, err)
		}
	}
	return nil
}

// steps describes the test for the operator.
func (l probeLevel) steps() string {
	switch l {
	case probeFullBackup:
		return "write, list, read, delete and a full test backup"
	case probeSmallBackup:
		return "write, list, read, delete and a small test backup"
	}
	return "write, list, read and delete"
}

// probeRepo runs [ProbeTask] on this node.
func (e *Enabler) probeRepo(ctx context.Context, req ProbeRequest) (none node.None, err error) {
	store, err := pgbackrest.ParseStore(req.Settings.Store)
	if err != nil {
		return none, cluster.Errorf(cluster.CodeBadRequest, "%s", err)
	}
	_, err = os.Stat(filepath.Join(e.n.Config.Postgres.DataDir, "global", "pg_control"))
	if errors.Is(err, fs.ErrNotExist) && req.Level == probeAccess {
		return none, nil // a replica that is still being copied cannot create a stanza
	}
	if !e.probeMu.TryLock() {
		return none, cluster.Errorf(cluster.CodeConflict, "another pgha backup on is testing a repository: wait until it has finished")
	}
	defer e.probeMu.Unlock()
	file := e.n.Paths.BackupConf() + ".test"
	probe := pgbackrest.Probe{Runner: e.repos.Runner(file)}
	_, err = e.repos.WriteConfig(file, settings.Stored{Settings: req.Settings, Secrets: req.Secrets}, func(c *pgbackrest.Config) {
		probe.Repo = c.Repos[0]
		c.RedirectForProbe()
	})
	if err != nil {
		return none, err
	}
	defer func() { err = errors.Join(err, os.Remove(file)) }()
	if err = probe.CheckAccess(ctx); err == nil && req.Level > probeAccess {
		defer e.taker.SetProgress(0)
		err = retryWhileLocked(ctx, func() error { return probe.CheckBackup(ctx, req.Level == probeFullBackup, e.taker.SetProgress) })
	}
	if err != nil {
		return none, cluster.Errorf(cluster.CodeConflict, "%s", req.Secrets.Key.ExplainRejection(err))
	}
	if store.Kind == pgbackrest.Directory {
		_ = fsx.RemoveAll(probe.Dir()) // only empty directories remain, and a share may deny root access
	}
	return none, nil
}

// retryWhileLocked repeats a test backup while another backup holds pgBackRest's lock. That lets a short one finish first, such as the
// automatic one right after the second data node has joined.
func retryWhileLocked(ctx context.Context, backup func() error) error {
	const timeout, interval = time.Minute, 3 * time.Second
	for start := time.Now(); ; {
		err := backup()
		failure, ok := errors.AsType[*pgbackrest.Error](err)
		isLocked := ok && failure.Code == pgbackrest.CodeLocked
		if !isLocked || time.Since(start) >= timeout || !poll.Sleep(ctx, interval) {
			return err
		}
	}
}
