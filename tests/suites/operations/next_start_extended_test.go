//go:build full && extended

package operations

import (
	"context"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

// mistakes is a cluster whose administrator breaks what only a later start or copy needs.
type mistakes struct {
	*clustertest.Cluster
	primary, replica string
}

// TestNextStart makes each mistake, and follows what pgha prints.
func TestNextStart(t *testing.T) {
	m := &mistakes{Cluster: clustertest.New(t, bin)}
	for _, s := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"modes and owners", m.testAccess},
		{"unreadable table", m.testUnreadableTable},
		{"configuration", m.testConfiguration},
		{"dropped database", m.testDroppedDatabase},
		{"timeline history", m.testHistory},
		{"deleted data", m.testDeletedData},
		{"unmounted disk", m.testUnmountedDisk},
		{"damaged files", m.testDamagedFiles},
	} {
		m.Scenario(t, s.name, func(t *testing.T) {
			m.awaitRoles(t)
			m.Query(t, m.primary, "DROP TABLE IF EXISTS kept; CREATE TABLE kept AS SELECT 7 AS i", "-d", "app")
			s.run(t)
			m.awaitRoles(t)
			for _, host := range []string{m.primary, m.replica} {
				m.CheckData(t, safety.LostCommits, host, "TABLE kept", "7", "--node", host, "-d", "app")
			}
		})
	}
}

func (m *mistakes) awaitRoles(t *testing.T) {
	t.Helper()
	m.primary = m.AwaitHealthy(t).Leader
	m.replica = clustertest.OtherDataNode(m.primary)
}

// shell runs a script, in which $data is the data directory and $disk the place for its disk.
func (m *mistakes) shell(t *testing.T, host, script string) {
	t.Helper()
	clustertest.Must(t, m.tryShell(timeoutCtx(t, waitTimeout), host, script))
}

func (m *mistakes) tryShell(ctx context.Context, host, script string) error {
	_, err := m.Host(host).Run(ctx, "sh", "-ec", "data=$0 disk=/var/lib/pgha/postgres; "+script, clustertest.DataDir)
	return err
}

func (m *mistakes) awaitRemedy(t *testing.T, host string, code api.Code, cause string) (remedy string) {
	t.Helper()
	m.AwaitStatus(t, "witness", string(code)+" about "+cause, func(s api.Status) bool {
		for _, c := range s.Conditions.On(host).With(code) {
			if strings.Contains(c.String(), cause) {
				t.Log(c)
				remedy = c.Remedy
				return s.Health == api.Degraded
			}
		}
		return false
	})
	return remedy
}

func (m *mistakes) stopReplica(t *testing.T) {
	t.Helper()
	clustertest.Must(t, m.Signal(m.replica, syscall.SIGTERM))
	clustertest.Must(t, m.WaitExit(timeoutCtx(t, waitTimeout), m.replica))
}

func (m *mistakes) startReplica(t *testing.T) {
	t.Helper()
	clustertest.Must(t, m.Run(timeoutCtx(t, waitTimeout), m.replica))
}

func (m *mistakes) switchOver(t *testing.T) {
	t.Helper()
	m.MustRun(t, m.primary, "switchover", "--yes")
	m.awaitRoles(t)
}

func (m *mistakes) copyPrimary(t *testing.T) {
	t.Helper()
	m.MustRun(t, m.primary, "reinit", "--yes", m.replica)
	m.awaitRoles(t)
}

func (m *mistakes) testAccess(t *testing.T) {
	if events := m.MustRun(t, m.primary, "events"); strings.Contains(events, ": corrected") || strings.Contains(events, "next start") {
		t.Errorf("a false alarm in a new cluster:\n%s", events)
	}
	m.shell(t, m.replica, "chmod -Rf 777 /var/lib/pgha || true") // files come and go
	m.awaitRemedy(t, m.replica, api.CodeStartBlocked, "pgha doctor --fix")
	m.MustFail(t, m.primary, []string{"restart", m.replica}, "postgres.pem", "pgha doctor --fix")
	m.MustFail(t, m.primary, []string{"reinit", "--yes", m.replica}, "would not start after a rebuild")
	m.ExitCode(t, m.replica, "doctor", "--fix", "--yes")
	m.MustRun(t, m.primary, "restart", m.replica)

	m.stopReplica(t)
	m.shell(t, m.replica, "chown -R root: /var/lib/pgha; chmod -R go= /var/lib/pgha")
	m.MustFail(t, m.replica, []string{"run"}, "postgres.pem", "haproxy.pem", "pgha doctor --fix")
	m.ExitCode(t, m.replica, "doctor", "--fix", "--yes")
	m.startReplica(t)
}

func (m *mistakes) testConfiguration(t *testing.T) {
	const startTime = "SELECT pg_postmaster_start_time()"
	started := m.Query(t, m.primary, startTime)
	m.shell(t, m.primary, `install -o postgres /dev/null $data/own.conf; echo "include 'own.conf'" >>$data/postgresql.auto.conf`)
	for line, cause := range map[string]string{
		"work_mem = 4 MB":                   "syntax error",
		"shared_preload_libraries = absent": "absent",
		"shared_buffers = 7TB":              "shared_buffers",
	} {
		m.MustRun(t, m.replica, "switchover", "--dry-run")
		m.shell(t, m.primary, "echo "+line+" >$data/own.conf")
		for _, command := range [][]string{{"switchover", "--yes"}, {"restart", "--rolling", "--yes"}, {"reinit", "--yes", m.replica}} {
			m.MustFail(t, m.replica, command, cause)
		}
		m.awaitRemedy(t, m.primary, api.CodeStartBlocked, cause)
		m.shell(t, m.primary, ": >$data/own.conf")
		m.awaitRoles(t)
	}
	m.shell(t, m.primary, "sed -i /own.conf/d $data/postgresql.auto.conf; rm $data/postgresql.base.conf")
	m.shell(t, m.primary, m.awaitRemedy(t, m.primary, api.CodeStartBlocked, "postgresql.base.conf is missing"))
	if now := m.Query(t, m.primary, startTime); now != started {
		t.Errorf("the primary has run since %s, and now since %s", started, now)
	}
	m.shell(t, m.primary, "echo not valid at all | tee -a $data/postgresql.conf $data/pg_hba.conf") // Patroni writes them again
	m.awaitRoles(t)
	m.switchOver(t)
}

func (m *mistakes) testDroppedDatabase(t *testing.T) {
	m.Query(t, m.primary, "DROP DATABASE postgres WITH (FORCE)", "-d", "app")
	clustertest.AwaitTrue(t, "the new database", func() bool { return m.ExitCode(t, m.primary, "psql", "-d", "postgres", "-c", "") == 0 })
	m.awaitRoles(t)
	// A rewind needs privileges that were stored in that database.
	clustertest.Must(t, m.PowerOff(m.primary))
	m.AwaitStatus(t, m.replica, "the failover", func(s api.Status) bool { return s.Leader == m.replica })
	clustertest.Must(t, m.PowerOn(timeoutCtx(t, waitTimeout), m.primary))
}

func (m *mistakes) testHistory(t *testing.T) {
	const cleanUp = "rm -f $data/pg_wal/*.history"
	m.switchOver(t)
	m.shell(t, m.primary, cleanUp)
	m.copyPrimary(t)

	disableBackups := m.EnableBackups(t)
	m.switchOver(t)
	m.MustRun(t, m.primary, "backup", "point", "history-is-archived")
	m.stopReplica(t)
	m.shell(t, m.primary, cleanUp)
	wait.ForSuccess(t, "the file from the backups", func(ctx context.Context) error {
		return m.tryShell(ctx, m.primary, "ls $data/pg_wal/*.history")
	})
	m.startReplica(t)
	m.awaitRoles(t)
	disableBackups()

	m.stopReplica(t)
	m.shell(t, m.primary, cleanUp)
	m.shell(t, m.replica, cleanUp)
	m.startReplica(t)
	remedy := m.awaitRemedy(t, m.primary, api.CodeTimelineHistory, "was deleted")
	m.MustFail(t, m.primary, []string{"reinit", "--yes", m.replica}, "cannot be copied", remedy)
	m.shell(t, m.primary, remedy)
	m.copyPrimary(t)
	m.switchOver(t)
}

func (m *mistakes) testUnreadableTable(t *testing.T) {
	file := "$data/" + m.Query(t, m.primary, "SELECT pg_relation_filepath('kept')", "-d", "app")
	m.Query(t, m.primary, "CHECKPOINT")
	m.shell(t, m.primary, "chown root "+file+"; chmod 000 "+file)
	discard := []string{"reinit", "--yes", "--discard", m.replica}
	m.MustFail(t, m.replica, discard, "the user postgres cannot read", "chown postgres and chmod u+rwX")
	m.CheckData(t, safety.LostCommits, m.replica, "TABLE kept", "7", "--node", m.replica, "-d", "app")
	m.shell(t, m.primary, "chown postgres "+file+"; chmod u+rwX "+file)
	m.MustRun(t, m.replica, discard...)
}

func (m *mistakes) awaitDataDir(t *testing.T, want api.DataDir) {
	t.Helper()
	local := api.NewLocal(config.Paths{Run: m.Host(m.replica).Path("/run/pgha")})
	clustertest.AwaitTrue(t, "data that is "+string(want.State), func() bool {
		r, err := local.Report(t.Context())
		return err == nil && r.DataDir == want
	})
	m.AwaitStatus(t, m.replica, "its return to the cluster", func(s api.Status) bool { return s.Leader == m.primary })
}

func (m *mistakes) testDeletedData(t *testing.T) {
	m.shell(t, m.replica, "rm -rf $data/global/pg_control $data/PG_VERSION $data/postmaster.pid $data/*.conf")
	m.awaitDataDir(t, api.DataDir{State: api.DataDirBroken, Path: clustertest.DataDir, Lacks: "PG_VERSION", Blocked: true})
	m.copyPrimary(t)
}

func (m *mistakes) testUnmountedDisk(t *testing.T) {
	unmounted := api.DataDir{State: api.DataDirUnmounted, Path: "/var/lib/pgha/postgres"}
	restartWith := func(script string) {
		t.Helper()
		m.awaitRoles(t)
		m.stopReplica(t)
		m.shell(t, m.replica, script)
		m.startReplica(t)
	}
	const mount = "mount --bind /run/disk $disk"
	restartWith("rm -rf $data.*; mkdir /run/disk; mount -t tmpfs disk /run/disk; mv $disk/* /run/disk; " + mount)
	for _, remedy := range []string{mount, "rm -r /run/disk/*; " + mount, "rm /var/lib/pgha/data-mounts"} {
		restartWith("umount $disk")
		m.awaitDataDir(t, unmounted)
		m.MustFail(t, m.primary, []string{"reinit", "--yes", "--discard", m.replica}, "is not mounted", "rm /var/lib/pgha/data-mounts")
		m.shell(t, m.replica, `test -z "$(ls $disk)"; `+remedy)
	}
	// Now the user postgres could write below the mount point, and Patroni runs when the disk goes.
	restartWith("rm -r /run/disk/*; cp -a $disk/* /run/disk; rm -r $data; " + mount)
	m.awaitRoles(t)
	m.shell(t, m.replica, "umount -l $disk")
	wait.ForSuccess(t, "Patroni to wait", func(ctx context.Context) error {
		return m.tryShell(ctx, m.replica, `grep -q "waiting until $disk is mounted" /var/log/pgha/patroni.log`)
	})
	m.shell(t, m.replica, "test ! -e $data; "+mount)
	restartWith("umount $disk; cp -a /run/disk/* $disk; umount /run/disk") // moved by the operator
}

func (m *mistakes) testDamagedFiles(t *testing.T) {
	m.shell(t, "witness", "echo 'adress: x' >>/etc/pgha/pgha.yml")
	m.awaitRemedy(t, "witness", api.CodeStartBlocked, "adress")
	m.shell(t, "witness", "sed -i /adress/d /etc/pgha/pgha.yml")

	m.stopReplica(t)
	m.shell(t, m.replica, ": >/var/lib/pgha/marks.json; rm -r /var/lib/pgha/pki /etc/pgha/pgha.yml")
	m.startReplica(t)
	m.awaitRoles(t)

	m.stopReplica(t)
	m.shell(t, m.replica, "rm /var/lib/pgha/marks.json /var/lib/pgha/spare/marks.json")
	m.startReplica(t)
	m.AwaitCondition(t, m.replica, api.CodeDiskRolledBack)

	m.stopReplica(t)
	m.shell(t, m.replica, ": >/var/lib/pgha/state.json; rm /var/lib/pgha/spare/state.json")
	m.MustFail(t, m.replica, []string{"run"}, "state.json", "pgha reset --force")
	m.MustRun(t, m.replica, "reset", "--force", "--yes")
	m.MustJoin(t, m.replica, m.JoinToken(t, m.primary, "member", "replace", "--json", m.replica))
}
