//go:build integration || full

package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
)

// The backup must not be copied a second time.
func TestReplayResumesAfterRepoFailure(t *testing.T) {
	s := newFixture(t)
	ctx := t.Context()
	must.Succeed(t, s.repository.Backup(ctx, 1, true, nil))
	info, err := s.repository.Info(ctx)
	must.Succeed(t, err)
	execSQL(t, s.live, "CREATE TABLE orders AS SELECT 1 AS id")
	must.Succeed(t, switchAndArchiveWAL(ctx, s.live))
	execSQL(t, s.live, "INSERT INTO orders VALUES (2)")
	must.Succeed(t, switchAndArchiveWAL(ctx, s.live))

	b := workspaceOfE(s)
	must.Succeed(t, b.mkdir(b.Dir))
	must.Succeed(t, b.mkdir(b.dataDir()))
	must.Succeed(t, s.repository.Restore(ctx, pgbackrest.RestoreOptions{Repo: 1, Dir: b.dataDir()}, nil))
	unavailable := info.Backups[0].To
	unavailable.File += 2
	repoUpFile := filepath.Join(s.dir, "answers")
	get := "[ %f != " + unavailable.String() + " ] || [ -e " + repoUpFile + " ] || exit 255; " +
		pgbackrest.RestoreCommand(s.repository.Config, b.dataDir())
	var messages []string
	restored, err := b.freshHostRecovery(nil, false, func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !strings.HasPrefix(text, replayedText) {
			messages = append(messages, text)
			must.Succeed(t, os.WriteFile(repoUpFile, nil, 0o644))
		}
	}).replay(ctx, 1, map[string]string{"restore_command": get})
	must.Succeed(t, err)
	if len(messages) != 1 || !strings.Contains(messages[0], "stopped at the WAL file "+unavailable.String()) {
		t.Errorf("it says %q", messages)
	}
	conn, err := restored.connect(ctx, "postgres")
	must.Succeed(t, err)
	if got := queryString(t, conn, "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders"); got != "1 2" {
		safety.WrongRestoredData.Errorf(t, "there are the orders %q", got)
	}
	must.Succeed(t, conn.Close(ctx))
	must.Succeed(t, restored.destroy(ctx))
}
