//go:build integration || full

package engine

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
)

// The backup must not be copied a second time.
func TestReplayResumesAfterRepoFailure(t *testing.T) {
	s := restoretest.Start(t)
	ctx := t.Context()
	must.Succeed(t, s.Repository.Backup(ctx, 1, true, nil))
	info, err := s.Repository.Info(ctx)
	must.Succeed(t, err)
	restoretest.Exec(t, s.Live, "CREATE TABLE orders AS SELECT 1 AS id")
	must.Succeed(t, archivewal.Switch(ctx, s.Live))
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (2)")
	must.Succeed(t, archivewal.Switch(ctx, s.Live))

	b := workspaceOf(s)
	must.Succeed(t, b.Mkdir(b.Dir))
	must.Succeed(t, b.Mkdir(b.DataDir()))
	must.Succeed(t, s.Repository.Restore(ctx, pgbackrest.RestoreOptions{Repo: 1, Dir: b.DataDir()}, nil))
	unavailable := info.Backups[0].To
	unavailable.File += 2
	repoUpFile := filepath.Join(s.Dir, "answers")
	get := "[ %f != " + unavailable.String() + " ] || [ -e " + repoUpFile + " ] || exit 255; " +
		pgbackrest.RestoreCommand(s.Repository.Config, b.DataDir())
	var messages []string
	restored, err := b.FreshHostRecovery(nil, false, func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !strings.HasPrefix(text, ReplayedText) {
			messages = append(messages, text)
			must.Succeed(t, os.WriteFile(repoUpFile, nil, 0o644))
		}
	}).Replay(ctx, 1, map[string]string{"restore_command": get})
	must.Succeed(t, err)
	if len(messages) != 1 || !strings.Contains(messages[0], "stopped at the WAL file "+unavailable.String()) {
		t.Errorf("it says %q", messages)
	}
	conn, err := restored.Connect(ctx, "postgres")
	must.Succeed(t, err)
	if got := restoretest.Query(t, conn, "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders"); got != "1 2" {
		safety.WrongRestoredData.Errorf(t, "there are the orders %q", got)
	}
	must.Succeed(t, conn.Close(ctx))
	must.Succeed(t, restored.Destroy(ctx))
}
