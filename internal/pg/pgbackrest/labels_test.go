//go:build integration || full

package pgbackrest

import (
	"path/filepath"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

// A label from a zone east of UTC or from a fast clock blocks no later backup, and changes no date.
func TestBackupAfterLaterLabel(t *testing.T) {
	env := newTestEnv(t)
	_, r := env.startArchivingServer(t, "live", Config{
		Repos: []Repo{{Number: 3, Store: Store{Kind: Directory, Path: filepath.Join(env.dir, "store")}, ID: "shop", RetentionDays: 1}},
		Port:  testPort, LockDir: filepath.Join(env.dir, "lock"), Processes: 2,
	})
	ctx := t.Context()
	must.Succeed(t, r.CreateStanza(ctx))
	ahead := r
	ahead.LabelZone = 800 * 24 * time.Hour
	must.Succeed(t, ahead.Backup(ctx, 3, true, nil))
	must.Succeed(t, r.Backup(ctx, 3, false, nil))
	must.Succeed(t, r.Backup(ctx, 3, true, nil))
	must.Succeed(t, ahead.Backup(ctx, 3, false, nil))
	must.Succeed(t, r.Backup(ctx, 3, false, nil))
	info, err := r.Info(ctx)
	must.Succeed(t, err)
	if len(info.Backups) != 5 || info.Backups[4].Full {
		t.Fatalf("the backups: %+v", info.Backups)
	}
	for i, b := range info.Backups {
		labelled, err := time.Parse(labelLayout, b.Label[:len(labelLayout)])
		must.Succeed(t, err)
		isShifted := (time.Until(labelled) - ahead.LabelZone).Abs() < time.Hour
		if !isShifted || time.Since(b.Stop).Abs() > time.Hour || i > 0 && b.StopLSN <= info.Backups[i-1].StopLSN {
			t.Errorf("backup %d: %+v", i, b)
		}
	}
}
