//go:build full && extended

package pairs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/safety"
)

var (
	rotation = Operation{Name: "rotate ca", Kind: string(api.OpRotateCA), Prepare: prepareRotation, Reset: finishRotation}
	upgrade  = Operation{Name: "upgrade", Kind: string(api.OpUpgrade), Prepare: prepareUpgrade, Verify: verifyUpgrade}
	dbImport = Operation{Name: "import", Kind: string(api.OpImport), Prepare: prepareImport, Verify: finishImport}
	siteMove = Operation{Name: "site move", Kind: string(api.OpSiteMove), Prepare: prepareSiteMove, Verify: moveBack}
)

// prepareRotation keeps the witness from storing the new CA. Unlike a paused witness, it still votes in a failover.
func prepareRotation(t *testing.T, tr *Trial) []string {
	const dir = libDir + "/pki"
	tr.shell(t, "witness", "mount --bind --read-only "+dir+" "+dir)
	tr.isHeld = func() bool { return countCAs(t, tr, tr.Replica) == 2 }
	tr.release = func() { tr.shell(t, "witness", "umount --lazy "+dir) }
	return []string{"rotate", "ca", "--yes"}
}

func countCAs(t *testing.T, tr *Trial, node string) int {
	return strings.Count(tr.MustRun(t, node, "cert", "ca"), "BEGIN CERTIFICATE")
}

func finishRotation(t *testing.T, tr *Trial) {
	for _, node := range hosts {
		if count := countCAs(t, tr, node); count != 2 {
			t.Errorf("%s trusts %d CAs, want the old and the new one", node, count)
		}
	}
	tr.MustRun(t, tr.Owner, "rotate", "ca", "--yes", "--sign")
	tr.MustRun(t, tr.Owner, "rotate", "ca", "--yes", "--finish")
	clustertest.Must(t, tr.Session(t, tr.Owner, 5432).Ping(t.Context()))
}

// prepareUpgrade alternates between two versions. It holds the witness, which is the first node, at the start of the new version.
func prepareUpgrade(t *testing.T, tr *Trial) []string {
	target, args := bin, []string{"upgrade", "--yes", "--allow-older"}
	if _, err := tr.Host(tr.Owner).Run(t.Context(), "cmp", installed, bin); err == nil {
		target, args = bin+"-newer", []string{"upgrade", "--yes"}
		clustertest.BuildNewer(t, target)
	}
	daemon, _ := tr.Daemon("witness")
	old, err := os.Stat(tr.Host("witness").Path(installed))
	clustertest.Must(t, err)
	tr.StopAt(t, "witness", func(p lab.Proc, _ string) bool {
		running, err := os.Stat(fmt.Sprintf("/proc/%d/exe", p.PID))
		return err == nil && p.PPID == daemon.Process.Pid && !os.SameFile(running, old)
	})
	return append(args, "--binary", target)
}

func verifyUpgrade(t *testing.T, tr *Trial) {
	tr.AwaitStatus(t, tr.Owner, "one version", func(s api.Status) bool {
		return !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
			return m.Version != s.Members[0].Version || m.Upgrade != nil
		})
	})
	for _, host := range hosts {
		tr.shell(t, host, "cmp "+installed+" "+tr.args[len(tr.args)-1])
	}
}

const (
	// sourceScript starts the server from which pgha imports. Its argument is the directory of PostgreSQL's programs.
	sourceScript = `install -d -o postgres /var/lib/pgha/source; cd /var/lib/pgha/source
		runuser -u postgres -- %[1]s/initdb --no-sync --encoding=UTF8 --locale=C .
		echo 'host all all all trust' >>pg_hba.conf
		runuser -u postgres -- %[1]s/pg_ctl start -D . -l log -o "-h 0.0.0.0 -k $PWD -c wal_level=logical -c fsync=off"
		psql -h 127.0.0.1 -U postgres -c 'CREATE DATABASE legacy' -c '\c legacy' \
			-c 'CREATE TABLE items AS SELECT id, random() FROM generate_series(1, 50000) id; ALTER TABLE items ADD PRIMARY KEY (id)'`
	sourcePsql    = "psql -h 127.0.0.1 -U postgres -XAt legacy -c "
	itemsChecksum = ` "SELECT count(*), md5(string_agg(i::text, '' ORDER BY id)) FROM items i"`
)

// prepareImport holds the source's process that sends the rows.
func prepareImport(t *testing.T, tr *Trial) []string {
	if tr.Host("source") == nil {
		clustertest.Must(t, tr.AddHosts(t.Context(), "source"))
		tr.shell(t, "source", fmt.Sprintf(sourceScript, pgserver.Installed().BinDir))
	}
	file := filepath.Join(t.TempDir(), "source.url")
	clustertest.Must(t, os.WriteFile(file, []byte("postgresql://postgres:unused@"+tr.Addr("source")+"/legacy?sslmode=disable"), 0o600))
	tr.StopAt(t, "source", func(p lab.Proc, _ string) bool { return strings.Contains(strings.Join(p.Cmdline, " "), " COPY") })
	return []string{"import", "--yes", "--from-file", file}
}

func finishImport(t *testing.T, tr *Trial) {
	primary := tr.AwaitHealthy(t).Leader
	tr.MustRun(t, primary, "import", "finish", "--yes")
	want := tr.shell(t, "source", sourcePsql+itemsChecksum)
	tr.Model.Check(t, tr.dataNodes()...) // waits for the replay
	for _, node := range tr.dataNodes() {
		if got := tr.shell(t, node, "pgha psql --node "+node+" -d legacy -XAtc"+itemsChecksum); got != want {
			safety.WrongRestoredData.Errorf(t, "%s has the imported rows %q, want %q", node, got, want)
		}
	}
	if slots := tr.shell(t, "source", sourcePsql+"'TABLE pg_replication_slots'"); slots != "" {
		t.Errorf("the source still has slots: %s", slots)
	}
	tr.Query(t, primary, "DROP DATABASE legacy WITH (FORCE)")
}

// prepareSiteMove makes the remote node lag, so that the move waits for it.
func prepareSiteMove(t *testing.T, tr *Trial) []string {
	signalReceiver(t, tr, tr.Owner, syscall.SIGSTOP)
	tr.Query(t, tr.Primary, "SELECT pg_logical_emit_message(true, 'lag', repeat('x', 20 << 20))")
	tr.AwaitStatus(t, tr.Owner, "the lag", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == tr.Owner && m.LagBytes >= 20<<20 })
	})
	tr.isHeld = func() bool { return strings.Contains(tr.command.output(), "streams and lags") }
	tr.release = func() { signalReceiver(t, tr, tr.Owner, syscall.SIGCONT) }
	return []string{"site", "move", "--yes"}
}

func signalReceiver(t *testing.T, tr *Trial, node string, sig syscall.Signal) {
	_, err := tr.Host(node).SignalAll(func(p lab.Proc) bool { return strings.Contains(strings.Join(p.Cmdline, " "), "walreceiver") }, sig)
	clustertest.Must(t, err)
}

func moveBack(t *testing.T, tr *Trial) {
	tr.AwaitStatus(t, "n1", "all nodes to follow the remote site", func(s api.Status) bool {
		return s.Leader == tr.Owner && s.ActiveSite == remoteSite && !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
			return m.Role == "data" && m.Name != s.Leader && (m.Postgres != api.Replica || m.NotStreaming)
		})
	})
	tr.Model.Check(t, tr.dataNodes()...)
	tr.MustRun(t, "n1", "site", "move", "--yes")
}
