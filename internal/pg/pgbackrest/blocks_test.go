//go:build integration || full

package pgbackrest

import (
	"fmt"
	"path/filepath"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
)

// Backups with and without blocks may depend on each other. A pgBackRest without blocks takes the same backups with whole files.
func TestBackupFormatChanges(t *testing.T) {
	env, ctx := newTestEnv(t), t.Context()
	live, r := env.startArchivingServer(t, "live", Config{
		Repos: []Repo{{Number: 3, Store: Store{Kind: Directory, Path: filepath.Join(env.dir, "store")},
			ID: "shop", Passphrase: "open sesame", RetentionDays: 1}},
		Port: testPort, LockDir: filepath.Join(env.dir, "lock"), Processes: 2,
	})
	must.Succeed(t, r.CreateStanza(ctx))
	live.query(t, "CREATE TABLE orders WITH (autovacuum_enabled = off) AS SELECT id, md5(id::text) FROM generate_series(1, 200000) id")
	const digest = "SELECT md5(string_agg(md5, '' ORDER BY id)) FROM orders"
	supported := SupportsBlocks(InstalledRelease(ctx))
	r.ArchiveTimeout = testTimeout
	for i, chain := range [][]bool{{false, true, true}, {true, false}} {
		for j, blocks := range chain {
			live.query(t, "UPDATE orders SET md5 = md5(md5) WHERE id > 198000")
			r.Blocks = blocks && supported
			var done float64
			must.Succeed(t, r.Backup(ctx, 3, j == 0, func(fraction float64) { done = fraction }))
			info, err := r.Info(ctx)
			must.Succeed(t, err)
			stored, full := info.Backups[len(info.Backups)-1].StoredSize, info.Backups[0].StoredSize
			if done == 0 || stored == 0 || r.Blocks && j > 0 && chain[j-1] && stored > full/5 {
				t.Errorf("backup %d of %v: progress %v, %d bytes; a full backup has %d", j, chain, done, stored, full)
			}
		}
		restored := server{env, fmt.Sprint("restored", i)}
		must.Succeed(t, r.Restore(ctx, RestoreOptions{Repo: 3, Dir: restored.dataDir()}, nil))
		restored.start(t)
		if restored.query(t, digest) != live.query(t, digest) {
			safety.WrongRestoredData.Errorf(t, "the table differs after a restore of the backups %v", chain)
		}
	}
	must.Succeed(t, r.Verify(ctx, 3))
}
