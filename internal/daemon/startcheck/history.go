package startcheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/postgres"
)

const (
	peerTimeout       = 3 * time.Second
	repositoryTimeout = 10 * time.Second
)

// peerHistorySQL reads a history file only from a server that writes or streams that timeline. A diverged server may have used the
// same number for another timeline.
const peerHistorySQL = `SELECT pg_catalog.pg_read_binary_file('pg_wal/' || $1) WHERE CASE WHEN pg_catalog.pg_is_in_recovery()
	THEN EXISTS (SELECT FROM pg_catalog.pg_stat_wal_receiver WHERE status = 'streaming' AND received_tli = $2) ELSE $3 END`

// restoreHistory replaces the deleted history file of the server's timeline. PostgreSQL runs without it, but pg_basebackup and pg_rewind
// fail. A primary derives the files of earlier timelines from this one.
func (c *checker) restoreHistory(ctx context.Context, server postgres.Probe) error {
	isOnClusterTimeline := server.Kind == postgres.Primary || server.Streaming
	if server.Timeline <= 1 || !isOnClusterTimeline { // the first timeline has no history file
		return nil
	}
	name := wal.HistoryName(uint32(server.Timeline))
	path := filepath.Join(c.n.Config.Postgres.DataDir, "pg_wal", name)
	if !isMissing(path) {
		c.restoreEarlierHistory(server)
		return nil
	}
	text, source := c.fetchHistory(ctx, name, server.Timeline)
	if !isMissing(path) || c.deps.Watcher.Latest().PID != server.PID || c.deps.Programs.DataDir(ctx).State == api.DataDirMissing {
		return nil // the file is back, or the whole data directory is being replaced
	}
	if source == "" {
		const lost = "%s was deleted, and every rebuild needs it. No running node or reachable backup has it. If it is lost for good, %s"
		if server.Kind != postgres.Primary {
			return fmt.Errorf(lost, path, "follow the advice for the primary")
		}
		placeholder := "echo '# lost' | runuser -u postgres -- tee " + remedy.Quote(path)
		return remedy.With(fmt.Errorf(lost, path, "run on the primary"), placeholder)
	}
	owner := c.deps.Programs.DatabaseUser()
	if err := fsx.WriteFile(path, text, 0o600, int(owner.UID), int(owner.GID)); err != nil {
		return fmt.Errorf("restore the deleted file %s: %w", name, err)
	}
	c.n.Event(api.EventRecovery, c.n.Config.Name, api.ActorPgha, "%s was deleted, and pgha restored it from %s", path, source)
	return nil
}

// restoreEarlierHistory only logs a failure, because no copy needs these files.
func (c *checker) restoreEarlierHistory(server postgres.Probe) {
	if server.Kind != postgres.Primary || c.n.World().RestoreOrUpgradeUnderway() {
		return
	}
	owner := c.deps.Programs.DatabaseUser()
	walDir := filepath.Join(c.n.Config.Postgres.DataDir, "pg_wal")
	if err := completeHistory(walDir, uint32(server.Timeline), int(owner.UID), int(owner.GID)); err != nil {
		c.n.Log.Debug("cannot complete the timeline history files", "err", err)
	}
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// fetchHistory returns an empty source if neither a peer nor the repository has the file.
func (c *checker) fetchHistory(ctx context.Context, name string, timeline int) (text []byte, source string) {
	c.fetchesHistory.Store(true)
	defer c.fetchesHistory.Store(false)
	w := c.n.World()
	for _, peer := range w.Members {
		if _, runs := w.View.Member(peer.Name); !runs || peer.Name == c.n.Config.Name {
			continue
		}
		if text, err := c.readPeerHistory(ctx, peer, name, timeline); err == nil {
			return text, peer.Name
		}
	}
	ctx, cancel := context.WithTimeout(ctx, repositoryTimeout)
	defer cancel()
	if text, err := c.deps.Backups.ReadArchived(ctx, name); err == nil {
		return text, "the backups"
	}
	return nil, ""
}

func (c *checker) readPeerHistory(ctx context.Context, peer cluster.Member, name string, timeline int) (text []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	conn, err := c.n.ConnectPostgres(ctx, peer, "postgres")
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	isOwnSource := peer.Name == c.n.World().View.Leader && c.deps.Watcher.Latest().Streaming
	err = conn.QueryRow(ctx, peerHistorySQL, name, timeline, isOwnSource).Scan(&text)
	return text, err
}
