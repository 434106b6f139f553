//go:build full && extended

package backups

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/testbed"
)

// loadOrders is a script that writes 0.9 GB of rows which compress like an application's, with the psql in its arguments.
const loadOrders = `"$@" -c "CREATE TABLE orders_0 WITH (autovacuum_enabled = off) AS SELECT i, gen_random_uuid(), random() * 500 AS total,
		now() + i * interval '1 s' AS created, left(md5(i::text), 8) || '@example.com' AS mail,
		jsonb_build_object('street', (random() * 200)::int || ' Station Road', 'carrier', 'parcel service', 'gift', false)
		FROM generate_series(1, 450000) i"
	for n in 1 2 3 4 5 6 7 8 9; do "$@" -c "CREATE TABLE orders_$n WITH (autovacuum_enabled = off) AS TABLE orders_0"; done
	"$@" -c "VACUUM FREEZE" -c CHECKPOINT`

// plainSetUp starts a PostgreSQL without pgha, whose pgBackRest has pgha's settings. Its arguments are the directory of PostgreSQL's
// programs, and the SSH server.
const plainSetUp = `cd /run/plain; ssh-keygen -q -t ecdsa -m PEM -N '' -f key
	printf '%s\n' '[global]' repo1-type=sftp repo1-path=` + sshDisk + `/plain/reference repo1-sftp-host="$2" repo1-sftp-host-user=backup \
		repo1-sftp-private-key-file="$PWD/key" repo1-sftp-host-key-check-type=none repo1-sftp-host-key-hash-type=sha256 \
		repo1-cipher-type=aes-256-cbc repo1-cipher-pass=reference repo1-bundle=y repo1-block=y repo1-retention-full=99 \
		compress-type=zst compress-level=1 process-max=4 start-fast=y lock-path="$PWD" log-level-file=off log-level-stderr=warn \
		'[main]' pg1-path=` + plainData + ` pg1-socket-path="$PWD" >conf
	"$1/initdb" --data-checksums --no-sync -D ` + plainData + `
	echo "archive_mode = on
		archive_command = '` + plainBackRest + ` archive-push %p'
		unix_socket_directories = '$PWD'" >>` + plainData + `/postgresql.conf`

const (
	plainData     = "/var/lib/pgha/plain"
	plainBackRest = "pgbackrest --config=/run/plain/conf --stanza=main"
)

type sftpBench struct {
	*testbed.Bed
	b   *testing.B
	nas sshServer
}

// BenchmarkSFTPBackup compares a full backup to an SSH server with that of plain pgBackRest. The reference runs before the cluster exists.
func BenchmarkSFTPBackup(b *testing.B) {
	dir, err := os.MkdirTemp("", "pghabench")
	clustertest.Must(b, err)
	defer func() { clustertest.Must(b, os.RemoveAll(dir)) }()
	s := sftpBench{b: b}
	s.Bed, err = testbed.New(b.Context(), dir, bin)
	clustertest.Must(b, err)
	defer func() { clustertest.Must(b, s.Close()) }()
	clustertest.Must(b, s.AddHosts(b.Context(), "nas", "plain"))
	s.nas = startSSHServer(b, s.Host("nas"))
	s.nas.shell(b, `mount -o remount,size=8g "$1"`, sshDisk)

	const referenceRuns = 3
	var reference, own []float64
	stop := s.startReference()
	for range referenceRuns {
		reference = append(reference, seconds(func() { s.onPlain(plainBackRest + " --type=full backup") }))
	}
	stop()
	s.startCluster()
	for b.Loop() {
		own = append(own, seconds(func() { s.pgha("backup", "now", "--full") }))
	}
	b.Logf("seconds of pgha: %.1f; of plain pgBackRest: %.1f", own, reference)
	b.ReportMetric(median(own)/median(reference), "ratio")
}

func seconds(work func()) float64 {
	start := time.Now()
	work()
	return time.Since(start).Seconds()
}

func (s sftpBench) onPlain(script string, args ...string) string {
	out, err := s.Host("plain").RunAs(s.b.Context(), "postgres", "/bin/sh", append([]string{"-ec", script, "sh"}, args...)...)
	clustertest.Must(s.b, err)
	return out
}

func (s sftpBench) pgha(args ...string) string {
	out, err := s.Pgha(s.b.Context(), "n1", args...)
	clustertest.Must(s.b, err)
	return out
}

// startReference takes a first backup too, as pgha backup on does.
func (s sftpBench) startReference() (stop func()) {
	_, err := s.Host("plain").Run(s.b.Context(), "install", "-d", "-o", "postgres", "-m", "700", "/run/plain", plainData)
	clustertest.Must(s.b, err)
	programs := pgserver.Installed().BinDir
	control := `"$1/pg_ctl" -D ` + plainData + ` -l /run/plain/log `
	s.onPlain(plainSetUp, programs, s.Addr("nas"))
	line := `restrict,command="internal-sftp" ` + strings.TrimSpace(s.onPlain("cat /run/plain/key.pub"))
	s.nas.shell(s.b, `echo "$1" >`+sshDir+"/authorized_keys", line)
	s.onPlain(control+"-o '-c archive_mode=off' start", programs)
	s.onPlain(loadOrders, "psql", "-h", "/run/plain")
	s.onPlain(control+"stop; "+control+"start", programs)
	s.onPlain(plainBackRest + " stanza-create; " + plainBackRest + " --type=full backup")
	return func() { s.onPlain(control+"stop", programs) }
}

func (s sftpBench) startCluster() {
	clustertest.Must(s.b, s.Three(s.b.Context(), "--profile", "wide"))
	_, err := s.Host("n1").Run(s.b.Context(), "sh", "-ec", loadOrders, "sh", bin, "psql")
	clustertest.Must(s.b, err)
	on := []string{"backup", "on", s.nas.plainURL(), "--at", clustertest.DistantBackupTime()}
	line := regexp.MustCompile(`restrict,.* pgha`).FindString(s.pgha(append(on, "--dry-run")...))
	s.nas.shell(s.b, `echo "$1" >`+sshDir+"/authorized_keys", line)
	s.pgha(append(on, "--yes", "--host-key", s.nas.fingerprint(s.b, "ecdsa"))...)
	s.pgha("backup", "check", "--now") // otherwise the first scheduled check would share the machine
}
