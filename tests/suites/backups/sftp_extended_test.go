//go:build full && extended

package backups

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// sftpRig is a cluster with the realistic database, and an SSH server on a fourth host.
type sftpRig struct {
	*clustertest.Cluster
	nas sshServer
}

// TestSFTP follows the backups on an SSH server from their set-up to the loss of all hosts. Each step builds on the earlier ones.
func TestSFTP(t *testing.T) {
	r := sftpRig{Cluster: clustertest.NewEmpty(t, bin)}
	r.CreateWithFixture(t, clustertest.TolerantProfile)
	clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), "nas", "copy", "blank"))
	r.nas = startSSHServer(t, r.Host("nas"))
	if strings.HasPrefix(pgbackrest.InstalledRelease(t.Context()), "2.45") { // Debian 12
		r.MustFail(t, "n1", []string{"backup", "on", "--yes", r.nas.plainURL()}, "2.49 or later", "file:///DIRECTORY")
		return
	}
	if !t.Run("set-up", r.setUp) {
		t.Fatalf("the log of sshd:\n%s", r.nas.shell(t, "tail -n 20 "+sshDir+"/log"))
	}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"chroot", r.moveIntoChroot}, {"restore", r.restoreInPlace}, {"full server", r.fillServer},
		{"hung server", r.failOverWhileServerHangs}, {"changed host key", r.changeHostKey}, {"replica cut off", r.cutOffReplica},
		{"evidence", r.storeEvidence}, {"expiry", r.expireBackups}, {"lost hosts", r.loseAllHosts},
	} {
		t.Run(step.name, step.run)
	}
}

func (r sftpRig) setUp(t *testing.T) {
	on := []string{"backup", "on", r.nas.plainURL(), "--at", clustertest.DistantBackupTime(), "--keep", "1"}
	fingerprint := r.nas.fingerprint(t, "ecdsa")
	line := regexp.MustCompile(`restrict,.* pgha`).FindString(r.MustRun(t, "n2", append(on, "--dry-run")...))
	r.MustFail(t, "n1", append(on, "--yes"), "not confirmed", "--host-key "+fingerprint, line)
	r.MustFail(t, "n1", append(on, "--yes", "--host-key", r.nas.fingerprint(t, "ed25519")), "ssh_host_ecdsa_key.pub")
	r.MustFail(t, "n1", append(on, "--yes", "--host-key", fingerprint), "refuses the user or the key", line)
	r.nas.shell(t, `echo "$1" >`+sshDir+"/authorized_keys", line)

	term := r.Terminal(t, "n1", on...)
	term.AwaitText(t, fingerprint[:20], "Continue?")
	term.Type(t, "y\r")
	term.AwaitExit(t)
	r.AwaitRestorable(t, "n1")
	// Unencrypted, a file would begin like one of pgBackRest's own, or with the mark of zstd.
	starts := r.nas.shell(t, `find "$1" -type f -exec od -An -N4 -tx1 {} ';'`, sshDisk)
	if starts == "" || strings.Contains(starts, "5b 62 61 63") || strings.Contains(starts, "28 b5 2f fd") {
		t.Errorf("not every file is encrypted; they begin with:\n%s", starts)
	}
}

func (r sftpRig) moveIntoChroot(t *testing.T) {
	flags := []string{"--yes", "--host-key", r.nas.fingerprint(t, "ecdsa")}
	r.MustFail(t, "n1", slices.Concat([]string{"backup", "on", r.nas.jailedURL() + "-not"}, flags), "denies access", "in a chroot")
	r.MustRun(t, "n1", slices.Concat([]string{"backup", "on", r.nas.jailedURL()}, flags)...)
	r.AwaitRestorable(t, "n1")
	r.checkBackups(t, "n2")
}

func (r sftpRig) checkBackups(t *testing.T, host string) {
	t.Helper()
	var check api.RestoreCheck
	clustertest.Decode(t, r.MustRun(t, host, "backup", "check", "--now", "--json"), &check)
	if check.Problem != "" {
		t.Errorf("the restore check: %+v", check)
	}
}

func (r sftpRig) restoreInPlace(t *testing.T) {
	r.Query(t, "n1", "CREATE TABLE kept AS SELECT generate_series(1, 100) AS id")
	r.MustRun(t, "n1", "backup", "point", "before")
	r.Query(t, "n1", "DROP TABLE kept")
	began := time.Now()
	r.MustRun(t, "n1", "restore", "--to", "point:before", "--yes")
	r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM kept", "100")
	r.AwaitStatus(t, "n1", "the full backup that follows a restore", func(s api.Status) bool {
		return s.Backups != nil && s.Backups.LastFull != nil && s.Backups.LastFull.Started.After(began) && len(s.Operations) == 0
	})
	r.RecoveryKeyFile(t, "n1")
	r.AwaitHealthy(t)
}

func (r sftpRig) fillServer(t *testing.T) {
	r.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		r.nas.shell(t, `mount -o remount,size=$(( $(du -sk "$1" | cut -f 1) + 20000 ))k "$1"; cat /dev/zero >"$1/filler" || true`, sshDisk)
		defer r.nas.shell(t, `rm "$1/filler"; mount -o remount,size=2g "$1"`, sshDisk)
		r.MustFail(t, "n1", []string{"backup", "on", "--yes", r.nas.jailedURL() + "/other"}, "cannot write", "free space")
		r.MustFail(t, "n1", []string{"backup", "now", "--full"})
		clustertest.AwaitTrue(t, "the cause in the log", func() bool {
			return strings.Contains(r.MustRun(t, "n1", "logs", "postgres")+r.MustRun(t, "n2", "logs", "postgres"), "sftp error [4]")
		})
		r.AwaitCommit(t, w)
		r.RequireNoClientErrors(t, w)
	})
	r.MustRun(t, "n1", "backup", "point", "room")
}

func (r sftpRig) failOverWhileServerHangs(t *testing.T) {
	primary := r.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	clustertest.Must(t, r.nas.host.Freeze())
	r.Query(t, primary, "INSERT INTO kept VALUES (101); SELECT pg_switch_wal()")
	clustertest.Must(t, r.PowerOff(primary))
	r.AwaitStatus(t, replica, "the failover", func(s api.Status) bool { return s.Leader == replica })
	clustertest.Must(t, r.PowerOn(timeoutCtx(t, waitTimeout), primary))
	r.AwaitHealthy(t)
	r.Query(t, replica, "INSERT INTO kept VALUES (102)")
	clustertest.Must(t, r.nas.host.Thaw())
	r.MustRun(t, replica, "backup", "point", "thawed")
}

// changeHostKey also restricts the key exchange to one that pgBackRest knows, and that Go's client does not offer by default.
func (r sftpRig) changeHostKey(t *testing.T) {
	r.nas.shell(t, `sed -i '1i KexAlgorithms diffie-hellman-group-exchange-sha256' `+sshDir+"/config")
	r.nas.reinstall(t)
	fingerprint := r.nas.fingerprint(t, "ecdsa")
	r.MustFail(t, "n1", []string{"backup", "list"}, "host key has changed", "pgha backup on")
	on := []string{"backup", "on", r.nas.jailedURL(), "--yes"}
	r.MustFail(t, "n1", on, "has changed", "--host-key "+fingerprint)
	r.MustRun(t, "n1", append(on, "--host-key", fingerprint)...)
	r.MustRun(t, "n1", "backup", "point", "accepted")
}

func (r sftpRig) cutOffReplica(t *testing.T) {
	status, err := r.Status(timeoutCtx(t, waitTimeout), "n1")
	clustertest.Must(t, err)
	replica := clustertest.OtherDataNode(status.Leader)
	r.nas.shell(t, `ip route add blackhole "$1"`, r.Addr(replica))
	r.RecoveryKeyFile(t, status.Leader) // a change of the settings starts the replica's check
	clustertest.Must(t, testbed.Until(timeoutCtx(t, 3*waitTimeout), "the condition", func() error {
		status, err = r.Status(t.Context(), "witness")
		if err == nil && !clustertest.HasCondition(status, api.CodeBackupReplica, replica) {
			err = fmt.Errorf("the conditions are %q", status.Conditions.Lines())
		}
		return err
	}))
	r.nas.shell(t, `ip route del blackhole "$1"`, r.Addr(replica))
	r.AwaitHealthy(t)
}

func (r sftpRig) storeEvidence(t *testing.T) {
	rig := &testRig{r.Cluster}
	rig.damageStep(t, "a suspect backup", rig.restoreAroundSuspect)
	clustertest.AwaitTrue(t, "the evidence on the server", func() bool {
		return r.nas.shell(t, `find "$1" -name 'pgha.evidence.*'`, sshDisk+"/jailed") != ""
	})
}

func (r sftpRig) expireBackups(t *testing.T) {
	oldest := r.nas.shell(t, `ls -d "$1"/jailed/*/backup/main/*F | head -n 1`, sshDisk)
	for _, host := range []string{"n1", "n2", "witness", "copy", "blank"} {
		clustertest.Must(t, r.Host(host).SetClock(3*24*time.Hour))
	}
	clustertest.Must(t, testbed.Until(timeoutCtx(t, 2*waitTimeout), "the expiry of "+oldest, func() error {
		if _, err := r.Pgha(t.Context(), "n1", "backup", "now", "--full"); err != nil {
			return err
		}
		_, err := r.nas.host.Run(t.Context(), "test", "!", "-e", oldest)
		return err
	}))
}

func (r sftpRig) loseAllHosts(t *testing.T) {
	key := r.RecoveryKeyFile(t, "n1")
	r.Fixture.AddOrders(t)
	r.MustRun(t, "n1", "backup", "point", "last")
	_, err := r.Restore(timeoutCtx(t, waitTimeout), "copy", key, "--as", "staging")
	clustertest.Must(t, err)
	r.CheckData(t, safety.WrongRestoredData, "copy", "SELECT count(*) FROM kept", "102")
	for _, host := range []string{"copy", "n1", "n2", "witness"} {
		clustertest.Must(t, r.PowerOff(host))
	}
	r.nas.shell(t, `find "$1" -exec touch -d '1 hour ago' {} +`, sshDisk)
	r.nas.reinstall(t)
	fingerprint := r.nas.fingerprint(t, "ecdsa")
	r.MustFail(t, "blank", []string{"init", "--no-service", "--yes", "--name", "blank", "--address", r.Addr("blank"), "--restore-file", key},
		"has changed", "--host-key "+fingerprint)
	_, err = r.Restore(timeoutCtx(t, waitTimeout), "blank", key, "--host-key", fingerprint)
	clustertest.Must(t, err)
	r.Fixture.Check(t, safety.WrongRestoredData, "blank")
	r.MustRun(t, "blank", "backup", "point", "recovered") // the restored cluster trusts the new host key

	// A lost host can learn of its replacement only from the repository.
	r.nas.undoReinstall(t)
	for _, host := range []string{"n1", "n2", "witness"} {
		clustertest.Must(t, r.PowerOn(timeoutCtx(t, waitTimeout), host))
	}
	r.AwaitCondition(t, "n1", api.CodeGenerationReplaced)
}
