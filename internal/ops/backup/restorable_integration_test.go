//go:build integration || full

package backup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/clocks"
	"pgha/internal/model/config"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
	"pgha/internal/pg/datacheck"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
	"pgha/tests/kit/must"
)

// TestRepositoryLifecycle takes a real repository through a new tablespace, a damaged page and its replacement by another one.
func TestRepositoryLifecycle(t *testing.T) {
	ctx := t.Context()
	uid, gid, groups, err := host.LookupUser("postgres")
	must.Succeed(t, err)
	user := &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}
	dir, err := os.MkdirTemp("", "pghalifecycle") // PostgreSQL cannot enter t.TempDir
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chmod(dir, 0o755))
	mkdir := func(path string) string {
		must.Succeed(t, os.Mkdir(path, 0o700))
		must.Succeed(t, os.Chown(path, int(uid), int(gid)))
		return path
	}
	n, b := newNodeWithEtcd(t, config.State{ClusterID: "ID"})
	n.Paths = config.Paths{Etc: dir, Lib: dir + "/lib", Run: dir}
	must.Succeed(t, os.Mkdir(n.Paths.Lib, 0o755))
	data, socket := mkdir(dir+"/data"), mkdir(n.Paths.PostgresSocket())
	n.Config.Postgres.DataDir, n.Config.Ports.Postgres = data, 5432
	var retention []string
	b.repos.User = func() *syscall.Credential { return user }
	b.repos.DatabaseSize = func(context.Context) (int64, error) { return 1 << 20, nil }
	b.repos.Command = func(ctx context.Context, path string, args ...string) *exec.Cmd {
		if slices.Contains(args, "backup") {
			args = append(args, retention...)
		}
		cmd := exec.CommandContext(ctx, path, args...)
		cmd.Env, cmd.SysProcAttr = []string{"LC_ALL=C"}, &syscall.SysProcAttr{Credential: user}
		return cmd
	}
	versions, err := host.PostgresBinDirs()
	must.Succeed(t, err)
	tools := pgtool.Tools{BinDir: versions[0].BinDir, Command: b.repos.Command, Dir: "/"}
	run := func(program string, args ...string) string {
		out, err := tools.Run(context.WithoutCancel(ctx), program, args...)
		must.Succeed(t, err)
		return strings.TrimSpace(out.Stdout)
	}
	sql := func(text string) string { return run("psql", "-h", socket, "-U", "postgres", "-AtXc", text) }
	configure := func(on bool, name string) {
		_, rev := b.settings.Get()
		must.Succeed(t, b.settings.Put(ctx,
			settings.Stored{On: on, Settings: settings.Settings{Store: "file://" + dir + "/" + name},
				Secrets: settings.Secrets{Passphrase: name}}, rev))
		refresh(t, b)
		must.Succeed(t, b.Reconcile(ctx))
	}
	backUp := func(full bool) api.Backup {
		backup, err := b.taker.TakeBackup(ctx, take.Request{Full: full})
		must.Succeed(t, err)
		return backup
	}
	status := func() *api.Backups {
		engine, repo := b.repos.Engine()
		contents, err := b.inventory.ReadContents(ctx, engine, repo, mustInfo(t, b).Backups)
		must.Succeed(t, err)
		v, _ := b.settings.Get()
		found := b.inventory.BuildStatus(ctx, engine, v, contents)
		return found.With(&api.ArchiveReport{}, time.Now().Add(time.Hour))
	}
	run("initdb", "-D", data, "--wal-segsize=1", "--data-checksums", "--no-sync", "-U", "postgres", "-A", "trust")
	run("pg_ctl", "start", "-D", data, "-s", "-w", "-l", socket+"/log", "-o", fmt.Sprintf(
		"-k %s -c listen_addresses= -c shared_buffers=16MB -c fsync=off -c autovacuum=off -c archive_mode=on -c archive_command='%s'",
		socket, pgbackrest.PushCommand(n.Paths.BackupConf())))
	t.Cleanup(func() { run("pg_ctl", "stop", "-D", data, "-s", "-m", "immediate") })
	mkdir(dir + "/first")
	configure(true, "first")
	must.Succeed(t, b.repos.Runner(n.Paths.BackupConf()).CreateStanza(ctx))
	sql("CREATE TABLE orders AS SELECT generate_series(1, 100) AS id")
	good := backUp(true)

	sql("CREATE TABLESPACE fast LOCATION '" + mkdir(dir+"/fast") + "'")
	if s := status(); s.NewTablespace.IsZero() || s.To.After(s.NewTablespace.Add(time.Second)) {
		t.Errorf("times after CREATE TABLESPACE are called restorable: %+v", s)
	}

	relation := sql("SELECT pg_relation_filepath('orders')")
	page, err := os.ReadFile(filepath.Join(data, relation))
	must.Succeed(t, err)
	page[len(page)-1]++
	must.Succeed(t, os.WriteFile(filepath.Join(data, relation), page, 0o600))
	damaged := backUp(true)
	if damaged.DamagedNode != "n1" || !slices.Equal(damaged.DamagedFiles, []string{relation}) {
		t.Errorf("the backup of a damaged %s: %+v", relation, damaged)
	}
	retention = []string{"--repo3-retention-full-type=count", "--repo3-retention-full=1"} // as if the good backup were old
	backUp(false)
	if oldest := mustInfo(t, b).Backups[0]; oldest.Label != good.Label {
		t.Errorf("the last good backup has expired; the oldest is %+v", oldest)
	}
	s := status()
	if todo := fmt.Sprint(s.ToDo(time.Now())); !strings.Contains(todo, relation+"; the data on n1") {
		t.Errorf("status does not report the damage: %s", todo)
	}
	if !s.Limit.IsZero() || !s.From.Equal(damaged.RestorableFrom()) {
		t.Errorf("the period does not start with the first backup of the tablespace: %+v", s)
	}

	// A claim on the incremental backup keeps its parent, which a lack of space would delete first.
	incremental := mustInfo(t, b).Backups[2]
	claim := n.Claim(api.Claim{Reads: true, Backup: incremental.Label, Repo: incremental.Repo})

	// The next backups pass their checksums, but the node is known to have lost pages. Neither age nor a full disk may cost the good one.
	must.Succeed(t, os.Truncate(filepath.Join(data, relation), 0))
	backUp(true)
	newest := backUp(true)
	refresh(t, b)
	w := n.World()
	w.Data = map[string]api.DataState{"n1": {Intact: good.Ended, Damage: []datacheck.Finding{{Fault: datacheck.MissingPages}}}}
	n.SetWorld(w)
	if b.deleter.ReclaimSpace(ctx, func() deletion.Facts { return deletion.Facts{Shortfall: 1} }) {
		t.Errorf("a claimed backup was deleted: %+v", mustInfo(t, b).Backups)
	}
	claim.Release()
	for b.deleter.ReclaimSpace(ctx, func() deletion.Facts {
		return deletion.Facts{Retention: dates.Day, Now: time.Now().Add(100 * dates.Day),
			Clock: clocks.Verdict{State: clocks.Confirmed}, Shortfall: 1}
	}) {
		t.Log("a backup was deleted")
	}
	left := mustInfo(t, b).Backups
	if len(left) != 2 || left[0].Label != good.Label || left[1].Label != newest.Label {
		t.Fatalf("the backups that are left: %+v", left)
	}
	archive, err := b.repos.Runner(n.Paths.BackupConf()).Archive(ctx, repository.External, left[0].Archive)
	must.Succeed(t, err)
	walBefore, err := b.deleter.MeasureWAL(left)
	must.Succeed(t, err)
	if gaps := pgbackrest.FindGaps(archive, left, 1<<20); len(gaps) > 0 || walBefore[newest.Label] == 0 {
		t.Errorf("the WAL after the good backup is incomplete: %+v", gaps)
	}

	// A restore has left the first timeline before the newest backup, so only the oldest one leads to the present.
	history := filepath.Join(socket, "00000002.history")
	must.Succeed(t, os.WriteFile(history, fmt.Appendf(nil, "1\t0/%X\tat restore point\n", left[0].StopLSN), 0o644))
	must.Succeed(t, b.repos.Runner(n.Paths.BackupConf()).Push(ctx, history))
	w.Data, n.Config.Postgres.BinDir = nil, tools.BinDir
	n.SetWorld(w)
	if b.deleter.ReclaimSpace(ctx, func() deletion.Facts { return deletion.Facts{Shortfall: 1} }) {
		t.Fatal("the only backup of the current timeline was deleted")
	}

	configure(false, "first")
	if former := b.repos.FormerRepositories(); len(former) != 1 || former[0].Push(ctx, "x") == nil {
		t.Fatalf("former repositories while backups are off: %v", former)
	}
	configure(true, "second")
	restored := mkdir(dir + "/restored")
	must.Succeed(t, b.repos.FormerRepositories()[0].Restore(ctx,
		pgbackrest.RestoreOptions{Repo: repository.External, Dir: restored, Backup: good.Label}, nil))
	if control, err := tools.ReadControl(ctx, restored); err != nil || control.SegmentSize != 1<<20 || !control.Checksums {
		t.Errorf("restored from the former repository: %+v, %v", control, err)
	}
}
