//go:build full && extended

package applications

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/manual"
)

const (
	toolsPage   = "barman"
	restartPage = "after-restore"
)

// barmanDirs hides the machine's directories. Barman keeps the package's /etc/barman.conf.
const barmanDirs = `for dir in /etc/barman.d /var/lib/barman /var/log/barman; do mount -t tmpfs -o mode=755 tmpfs $dir; done
chown barman: /var/lib/barman /var/log/barman`

// consumers are Barman, on the slot barman, and pg_receivewal, on the slot plain.
type consumers struct {
	*clustertest.Cluster
	number int // of the starts with an empty directory
}

// testBarman sets up Barman and pg_receivewal, and restarts them after a restore and after a recovery, all as the manual says.
func testBarman(t *testing.T, c *clustertest.Cluster) {
	if c.AwaitHealthy(t).Leader != "n2" {
		c.MustRun(t, "n1", "switchover")
	}
	c.EnableBackups(t)
	tools := setUpConsumers(t, c)
	tools.start(t)

	t.Log("switch over")
	c.MustRun(t, "n1", "switchover")
	c.AwaitHealthy(t)
	tools.awaitWAL(t)

	t.Log("restore")
	c.Query(t, "n1", "SELECT pg_create_physical_replication_slot('undeclared')")
	requireSlotsNamed(t, c, "(barman, plain, undeclared)", "restore --to latest --dry-run")
	requireSlotsNamed(t, c, "(barman, plain)", "restore --to latest --yes")
	tools.restart(t)

	t.Log("fail over")
	if c.AwaitHealthy(t).Leader != "n1" {
		c.MustRun(t, "n1", "switchover")
		c.AwaitHealthy(t)
	}
	clustertest.Must(t, c.PowerOff("n1"))
	c.AwaitStatus(t, "n2", "the failover", func(s api.Status) bool { return s.Leader == "n2" })
	tools.awaitWAL(t)

	t.Log("recover the former primary, with a replay of the archive")
	c.Query(t, "n2", "CREATE TABLE replayed ()")
	segment := c.Query(t, "n2", "SELECT pg_walfile_name(pg_switch_wal())")
	clustertest.AwaitTrue(t, "the archive", func() bool {
		return c.Query(t, "n2", "SELECT last_archived_wal >= '"+segment+"' FROM pg_stat_archiver") == "t"
	})
	clustertest.Must(t, c.PowerOff("n2", "witness"))
	clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), "n1"))
	c.AwaitStatus(t, "n1", "the daemon", func(api.Status) bool { return true })
	requireSlotsNamed(t, c, "(barman, plain)", "recover quorum --allow-data-loss --dry-run")
	requireSlotsNamed(t, c, "(barman, plain)", "recover quorum --allow-data-loss --yes")
	c.Query(t, "n1", "TABLE replayed")
	tools.restart(t)
	c.MustRun(t, "n1", "backup", "off", "--yes")
}

func requireSlotsNamed(t *testing.T, c *clustertest.Cluster, slots, command string) {
	t.Helper()
	if out := runScript(t, c, "n1", "root", "pgha "+command); !strings.Contains(out, slots) || !strings.Contains(out, restartPage) {
		t.Errorf("pgha %s does not name the slots %s and the page %s:\n%s", command, slots, restartPage, out)
	}
}

// physicalCommand returns the line of the section on physical backup tools that has this prefix.
func physicalCommand(t *testing.T, prefix string) string {
	t.Helper()
	for line := range strings.Lines(manual.Block(t, toolsPage, "CREATE ROLE barman")) {
		if command := strings.TrimSpace(line); strings.HasPrefix(command, prefix) {
			return command
		}
	}
	t.Fatalf("the manual has no command %q", prefix)
	return ""
}

func setUpConsumers(t *testing.T, c *clustertest.Cluster) *consumers {
	t.Helper()
	for _, script := range []string{physicalCommand(t, "pgha psql"), physicalCommand(t, "pgha config"),
		manual.Block(t, toolsPage, "GRANT EXECUTE"), "pgha config set --yes slots+=plain"} {
		runScript(t, c, "n1", "root", script)
	}
	runScript(t, c, toolsHost, "root", barmanDirs)
	files := map[string]string{"ca.crt": c.MustRun(t, "n1", "cert", "ca"), "shop.conf": fileBlock(t, c, toolsPage, "[shop]")}
	for name, text := range files {
		clustertest.Must(t, os.WriteFile(c.Host(toolsHost).Path("/etc/barman.d/"+name), []byte(text), 0o644))
	}
	runScript(t, c, toolsHost, "barman", manual.Block(t, toolsPage, ".pgpass"))
	t.Cleanup(func() {
		if log, err := os.ReadFile(c.Host(toolsHost).Path("/var/log/barman/barman.log")); err == nil && t.Failed() {
			t.Logf("Barman:\n%s", log[max(0, len(log)-8000):])
		}
	})
	return &consumers{Cluster: c}
}

// server returns the current name of the server in Barman.
func (c *consumers) server() string {
	if c.number == 1 {
		return "shop"
	}
	return fmt.Sprint("shop-", c.number)
}

// dir returns the current working directory of pg_receivewal.
func (c *consumers) dir() string { return fmt.Sprint("/var/lib/barman/plain-", c.number) }

// start starts both streams in empty directories, and takes their base backups.
func (c *consumers) start(t *testing.T) {
	t.Helper()
	c.number++
	enter := "cd " + c.dir() + "; "
	runScript(t, c.Cluster, toolsHost, "barman", "mkdir -p "+c.dir()+"/wal; cp /etc/barman.d/ca.crt "+c.dir())
	receive := strings.Replace(physicalCommand(t, "pg_receivewal"), "--slot barman", "--slot plain", 1)
	clustertest.AwaitTrue(t, "both slots", func() bool {
		return c.Query(t, "n1", "SELECT count(*) FROM pg_replication_slots WHERE slot_name IN ('barman', 'plain')") == "2"
	})
	runScript(t, c.Cluster, toolsHost, "barman", enter+receive+" >log 2>&1 & echo $! >pid")
	runScript(t, c.Cluster, toolsHost, "barman", enter+physicalCommand(t, "pg_basebackup"))
	awaitScript(t, c.Cluster, "barman", strings.ReplaceAll(manual.Block(t, toolsPage, "barman cron"), "shop", c.server()))
	c.awaitWAL(t)
	awaitScript(t, c.Cluster, "barman", "barman cron; barman show-backup "+c.server()+" latest | grep 'Status *: DONE'")
}

// awaitWAL waits until both consumers have a segment that the present primary has completed, and Barman's check passes.
func (c *consumers) awaitWAL(t *testing.T) {
	t.Helper()
	awaitScript(t, c.Cluster, "barman", fmt.Sprintf(`barman cron
		segment=$(barman switch-wal --force --archive %[1]s | sed -n 's/^The WAL file \([0-9A-F]*\) has been closed.*/\1/p')
		barman check %[1]s
		cat %[2]s/log
		ls /var/lib/barman/%[1]s/wals/*/"${segment:?}" %[2]s/wal/"$segment"`, c.server(), c.dir()))
}

// restart follows the runbook.
func (c *consumers) restart(t *testing.T) {
	t.Helper()
	old := c.server()
	names := strings.NewReplacer("shop-2", fmt.Sprint("shop-", c.number+1), "shop", old)
	stop := names.Replace(manual.Block(t, restartPage, "receive-wal --stop"))
	if out, err := tryScript(t, c.Cluster, toolsHost, "root", stop); err != nil && !strings.Contains(out, "no such process") {
		t.Fatal(err)
	}
	runScript(t, c.Cluster, toolsHost, "root", "pid=$(cat "+c.dir()+"/pid); [ ! -d /proc/$pid ] || kill $pid")
	clustertest.AwaitTrue(t, "the end of both streams", func() bool {
		return c.Query(t, "n1", "SELECT count(*) FROM pg_replication_slots WHERE slot_name IN ('barman', 'plain') AND NOT active") == "2"
	})
	drop := manual.Block(t, restartPage, "pg_drop_replication_slot")
	runScript(t, c.Cluster, "n1", "root", drop+"\n"+strings.Replace(drop, "barman", "plain", 1))
	runScript(t, c.Cluster, toolsHost, "root", names.Replace(manual.Block(t, restartPage, "shop-2.conf")))
	c.start(t)

	// The earlier backups stay usable.
	runScript(t, c.Cluster, toolsHost, "root", fmt.Sprintf(`sed -i -e /^active/d -e s/^streaming_archiver/archiver/ /etc/barman.d/%[1]s.conf
		barman restore %[1]s latest /var/lib/barman/restored
		test -s /var/lib/barman/restored/backup_label
		rm -r /var/lib/barman/restored
		echo 'active = false' >>/etc/barman.d/%[1]s.conf`, old))
}
