//go:build full && extended

package bootstrap

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/config"
	"pgha/tests/kit/safety"
)

// TestDamagedEtcd simulates a power cut in which n2 loses the last etcd write of the gate record, so that its member applies the
// gate's transactions to diverged data. n2 must detect this and must not take over when the primary is lost. After the repair
// that status suggests, it must be able to take over again.
func TestDamagedEtcd(t *testing.T) {
	e := testEnv{t, newBed(t)}
	e.must(e.bed.Three(e.waitCtx()))
	e.must(errors.Join(e.bed.PowerOff("n2"), e.bed.PowerOff("n1")))
	e.must(e.bed.Host("n2").PowerOn(e.waitCtx()))
	e.deleteLastGateWrite("n2")
	e.must(e.bed.Run(e.waitCtx(), "n2"))

	// n2 and the witness alone cannot determine which copy is correct, so n2 waits for n1.
	e.awaitStatus("n2", "n2 to wait for n1", func(s api.Status) bool {
		return s.Leader == "" && findMember(s, "n2").Postgres == api.Replica &&
			strings.Contains(strings.Join(s.ToDo, "\n"), "so PostgreSQL is not promoted here: start n1")
	})
	e.mustFail("n2", []string{"n2: it may have lost an etcd write"}, "failover", "--yes", "--allow-data-loss")
	e.must(e.bed.PowerOn(e.waitCtx(), "n1"))

	const finding = "the copy on n2 does not match the copy on n1 and witness, so this node cannot be the primary"
	const command = "on n2 run pgha reset"
	for _, host := range []string{"n1", "n2", "witness"} {
		s := e.awaitStatus(host, "n2 to be named", func(s api.Status) bool {
			m, todo := findMember(s, "n2"), strings.Join(s.ToDo, "\n")
			// n2's view comes from its diverged etcd
			return strings.Contains(todo, finding) && strings.Contains(todo, command) && (m.Sync || host == "n2") &&
				m.EtcdDiffers && s.Conditions.On("n2").Has(api.CodeEtcdData) && s.Conditions.On("n1").Has(api.CodeNodeLossUncovered)
		})
		if s.Leader != "n1" || s.Health != api.Degraded {
			t.Errorf("%s says that the primary is %q, and %s", host, s.Leader, s.Health)
		}
		e.until("pgha doctor on "+host+" to name it too", func() error { // the request to n2 may time out
			return containsAll(e.run(host, "doctor").stdout, []string{finding, command})
		})
	}
	e.mustFail("n1", []string{"etcd data that differs from the other members"}, "switchover", "--yes")

	// Without the primary the comparison cannot be repeated. n2 must remember the result, also across a restart.
	e.must(e.bed.PowerOff("n1"))
	e.requireNoTakeover("n2", finding)
	e.must(e.bed.Kill("n2"))
	e.must(e.bed.Run(e.waitCtx(), "n2"))
	e.requireNoTakeover("n2", finding)
	e.must(e.bed.PowerOn(e.waitCtx(), "n1"))
	e.awaitStatus("n1", "n1 to be the primary again", func(s api.Status) bool { return s.Leader == "n1" && s.Gate != nil && s.Gate.Open })
	e.awaitStatus("n2", "the others to answer n2", func(s api.Status) bool {
		return s.Leader == "n1" && findMember(s, "n1").Reachable && findMember(s, "witness").Reachable
	})

	e.mustRun("n2", "reset", "--yes")
	e.join("n2", e.createToken("n1"))
	e.awaitHealthy("n1")
	e.testReadOnlyEtcdDisk("witness")
	e.testDamagedPrimary()
}

// testReadOnlyEtcdDisk makes etcd fail during startup on a read-only disk. The daemon must exit so that systemd restarts it,
// because nothing else releases etcd's files.
func (e testEnv) testReadOnlyEtcdDisk(host string) {
	e.t.Helper()
	const dir = "/var/lib/pgha/etcd/member/wal"
	sh := func(command string) {
		e.t.Helper()
		_, err := e.bed.Host(host).Run(e.waitCtx(), "sh", "-ec", command)
		e.must(err)
	}
	e.must(e.bed.Kill(host))
	sh("mount --bind " + dir + " " + dir + "; mount -o remount,bind,ro " + dir)
	e.must(e.bed.Run(e.waitCtx(), host))
	e.must(e.bed.WaitExit(e.waitCtx(), host)) // silence could also mean that it has not started yet
	sh("umount " + dir)
	e.must(e.bed.Run(e.waitCtx(), host))
	e.awaitHealthy("n1")
}

// testDamagedPrimary damages the etcd data of the primary, n1, while its PostgreSQL keeps running.
func (e testEnv) testDamagedPrimary() {
	e.mustRun("n1", "config", "set", "profile=wide", "--yes") // lets n1 restart and compare hashes before n2 acts
	e.until("n1 to promise for long", func() error {
		r, err := e.report("n1")
		if err == nil && (r.Gate.Promise < 15*time.Second || r.Gate.OpenAs != string(gate.ModeOwner)) {
			err = fmt.Errorf("its gate says %+v", r.Gate)
		}
		return err
	})
	e.must(e.bed.Kill("n1"))
	e.deleteLastGateWrite("n1")
	e.must(e.bed.Run(e.waitCtx(), "n1"))
	e.until("n2 to take over, and n1 to be shut", func() error {
		n2, err2 := e.report("n2") // read first: n2 takes over only after n1 is fenced
		n1, err1 := e.report("n1")
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		openAs := []string{n1.Gate.OpenAs, n2.Gate.OpenAs}
		switch {
		case openAs[0] == openAs[1] && openAs[0] == string(gate.ModeOwner):
			safety.SplitBrain.Fatalf(e.t, "n1 and n2 are both open for writing")
		case openAs[1] != string(gate.ModeOwner) || !n1.Etcd.Differs:
			return fmt.Errorf("n1 is open as %q, n2 as %q", openAs[0], openAs[1])
		}
		return nil
	})
}

// report fetches a node's report from its daemon.
func (e testEnv) report(host string) (api.Report, error) {
	paths := config.DefaultPaths()
	paths.Run = e.bed.Host(host).Path(paths.Run)
	r, err := api.NewLocal(paths).Report(e.waitCtx())
	if err == nil && r.Gate == nil {
		err = errors.New("nothing is known of the gate of " + host)
	}
	return r, err
}

// requireNoTakeover waits until a takeover by host is long overdue, and fails if one happens.
func (e testEnv) requireNoTakeover(host, reason string) {
	e.t.Helper()
	e.until(host+" to leave the gate alone", func() error {
		r, err := e.report(host)
		if err != nil {
			return err
		}
		if r.Postgres.Role == "primary" || r.Gate.Self || r.Gate.OpenAs == string(gate.ModeOwner) {
			safety.SplitBrain.Fatalf(e.t, "%s took over with damaged etcd data: role %s, gate %+v", host, r.Postgres.Role, r.Gate)
		}
		if r.Postgres.Role != "replica" || !r.Gate.Quorum || r.Gate.Silent < 10*time.Second || !strings.Contains(r.Gate.Waits, reason) {
			return fmt.Errorf("PostgreSQL is a %s, and the gate says %+v", r.Postgres.Role, r.Gate)
		}
		return nil
	})
}

// deleteLastGateWrite deletes the newest revision of the gate record from the database of a stopped etcd member.
func (e testEnv) deleteLastGateWrite(host string) {
	e.t.Helper()
	db, err := bbolt.Open(e.bed.Host(host).Path("/var/lib/pgha/etcd/member/snap/db"), 0o600, &bbolt.Options{Timeout: time.Minute})
	e.must(err)
	err = db.Update(func(tx *bbolt.Tx) error {
		c := tx.Bucket([]byte("key")).Cursor()
		for k, v := c.Last(); k != nil; k, v = c.Prev() {
			if bytes.Contains(v, []byte(`"promise_ms":`)) {
				return c.Delete()
			}
		}
		return errors.New("there is no record")
	})
	e.must(errors.Join(err, db.Close()))
}
