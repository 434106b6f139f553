package take

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// nodeEngine takes backups on this host. A replica copies its own files, but starts and stops the backup on the primary.
type nodeEngine struct {
	pgbackrest.Runner
	taker *Taker
}

// forThisNode adapts pgBackRest to this node's role. The fake engine of a test is returned unchanged.
func (t *Taker) forThisNode(engine repository.Engine) repository.Engine {
	if runner, ok := engine.(pgbackrest.Runner); ok {
		return nodeEngine{Runner: runner, taker: t}
	}
	return engine
}

// Backup implements [repository.Engine].
func (e nodeEngine) Backup(ctx context.Context, repo int, full bool, progress pgbackrest.Progress) error {
	v, _ := e.taker.settings.Get()
	primary, err := e.taker.remotePrimary(ctx)
	if err != nil {
		return err
	}
	e.Source, e.LabelZone = e.taker.n.Config.Name, labelZone(e.taker.n.World().Members, time.Now())
	size, err := e.taker.repos.DatabaseSize(ctx)
	if err != nil {
		return err
	}
	e.Blocks, e.ArchiveTimeout = e.taker.canUseBlocks(ctx), archiveTimeout(size)
	e.Primary = e.Source // unless another node is the primary
	if primary != nil {
		e.Primary = primary.Host
	}
	if primary != nil && primary.CopyFiles { // this replica does not stream, so the primary's files are copied
		e.Source = primary.Host
	}
	if primary == nil && !v.UsesLocalRepos() {
		return e.Runner.Backup(ctx, repo, full, progress)
	}
	// The backup needs its own configuration, which names the primary and only the target repository: pgBackRest cannot back up to a
	// repository on another host.
	file := e.taker.n.Paths.BackupConf() + ".make"
	if _, err := e.taker.repos.WriteConfig(file, v, func(c *pgbackrest.Config) {
		c.Repos = slices.DeleteFunc(c.Repos, func(r pgbackrest.Repo) bool { return r.Number != repo })
		for i := range c.Repos {
			c.Repos[i].Full = false // the node that requested the backup has already checked the disk's room
		}
		c.Primary = primary
	}); err != nil {
		return err
	}
	e.Config = file
	backUp := func(progress pgbackrest.Progress) error {
		return errors.Join(e.Runner.Backup(ctx, repo, full, progress), os.Remove(file))
	}
	if primary == nil || primary.CopyFiles {
		return backUp(progress)
	}
	return withRestartpoints(ctx, e.taker.requestRestartpoint, progress, backUp)
}

// remotePrimarySQL returns the data directory, and whether the replica $1 is not streaming.
const remotePrimarySQL = "SELECT current_setting('data_directory'), NOT EXISTS (SELECT FROM pg_stat_replication WHERE application_name = $1 AND state = 'streaming')"

// remotePrimary returns the primary if it is another node, or nil.
func (t *Taker) remotePrimary(ctx context.Context) (*pgbackrest.Primary, error) {
	leader := t.n.World().View.Leader
	if leader == t.n.Config.Name || leader == "" { // pgBackRest reports a missing primary
		return nil, nil
	}
	member, err := t.n.Member(leader)
	if err != nil {
		return nil, cluster.Errorf(cluster.CodeConflict, "there is no primary, and a backup needs one: see pgha status")
	}
	c, err := t.n.ConnectPostgres(ctx, member, "postgres")
	if err != nil {
		return nil, fmt.Errorf("query PostgreSQL on %s: %w", member.Name, err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	p := pgbackrest.Primary{Host: member.Name}
	err = c.QueryRow(ctx, remotePrimarySQL, t.n.Config.Name).Scan(&p.DataDir, &p.CopyFiles)
	if err != nil {
		return nil, fmt.Errorf("query PostgreSQL on %s: %w", member.Name, err)
	}
	return &p, nil
}

// labelZone returns the offset from UTC of the time in backup labels, which is 0 unless the members run different versions of pgha.
// Older versions use the host's zone, and labels must increase, so west of UTC they could take no backup for hours after a label in UTC.
func labelZone(members []cluster.Member, now time.Time) time.Duration {
	if node.RequireOneVersion(members) == nil {
		return 0
	}
	_, seconds := now.Zone()
	return time.Duration(seconds) * time.Second
}
