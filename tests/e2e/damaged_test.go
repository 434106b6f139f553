//go:build full

package e2e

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
	"pgha/tests/safety"
)

// TestDamagedEtcd: the disk of n2 loses a write of etcd with its power, the last one of
// the gate's record. From then on its member carries out the gate's transactions on other
// data than the rest. n2 finds out, and does not take over when the primary is lost. The
// command that status names mends it, and then it does.
func TestDamagedEtcd(t *testing.T) {
	e := edge{t, newBed(t)}
	e.must(e.bed.Three(e.long()))
	e.must(errors.Join(e.bed.PowerOff("n2"), e.bed.PowerOff("n1")))
	e.must(e.bed.Host("n2").PowerOn(e.long()))
	e.loseRecord("n2")
	e.must(e.bed.Run(e.long(), "n2"))

	// Beside the witness alone nobody can tell who is right, and n2 waits for n1.
	e.status("n2", "n2 to wait for n1", func(s api.Status) bool {
		return s.Leader == "" && edgeMember(s, "n2").Postgres == api.Replica && strings.Contains(strings.Join(s.ToDo, "\n"), "so PostgreSQL is not promoted here: start n1")
	})
	e.refused("n2", []string{"n2: it may have lost a write of etcd"}, "failover", "--yes", "--allow-data-loss")
	e.must(e.bed.PowerOn(e.long(), "n1"))

	const finding, command = "that of n2 is not that of n1 and witness, so this node cannot be the primary", "on n2 pgha reset"
	for _, host := range []string{"n1", "n2", "witness"} {
		s := e.status(host, "n2 to be named", func(s api.Status) bool {
			m, todo := edgeMember(s, "n2"), strings.Join(s.ToDo, "\n")
			return strings.Contains(todo, finding) && strings.Contains(todo, command) && (m.Sync || host == "n2") && // its own view is of its own etcd
				m.EtcdDiffers && s.Conditions.On("n2").Has(api.CodeEtcdData) && s.Conditions.On("n1").Has(api.CodeNodeLossUncovered)
		})
		if s.Leader != "n1" || s.Health != api.Degraded {
			t.Errorf("%s says that the primary is %q, and %s", host, s.Leader, s.Health)
		}
		e.until("pgha doctor on "+host+" to name it too", func() error { // n2 may answer too late
			return says(e.tell(host, "doctor").out, []string{finding, command})
		})
	}
	e.refused("n1", []string{"other data of etcd than the rest"}, "switchover", "--yes")

	// The primary is lost, and nobody is left to compare n2 with, nor after a restart.
	e.must(e.bed.PowerOff("n1"))
	e.keepsOff("n2", finding)
	e.must(e.bed.Kill("n2"))
	e.must(e.bed.Run(e.long(), "n2"))
	e.keepsOff("n2", finding)
	e.must(e.bed.PowerOn(e.long(), "n1"))
	e.status("n1", "n1 to be the primary again", func(s api.Status) bool { return s.Leader == "n1" && s.Gate != nil && s.Gate.Open })
	e.status("n2", "the others to answer n2", func(s api.Status) bool {
		return s.Leader == "n1" && edgeMember(s, "n1").Reachable && edgeMember(s, "witness").Reachable
	})

	e.done("n2", "reset", "--yes")
	e.join("n2", e.token("n1"))
	e.healthy("n1")
	e.readOnlyDisk("witness")
	e.damagedPrimary()
}

// readOnlyDisk has a host's etcd fail in the middle of its start, as the disk takes no
// write. The daemon ends then, for systemd to start it again: nothing else frees the files.
func (e edge) readOnlyDisk(host string) {
	e.t.Helper()
	const dir = "/var/lib/pgha/etcd/member/wal"
	sh := func(command string) {
		e.t.Helper()
		_, err := e.bed.Host(host).Run(e.long(), "sh", "-ec", command)
		e.must(err)
	}
	e.must(e.bed.Kill(host))
	sh("mount --bind " + dir + " " + dir + "; mount -o remount,bind,ro " + dir)
	e.must(e.bed.Run(e.long(), host))
	e.must(e.bed.WaitExit(e.long(), host)) // that it does not answer is so before its start as well
	sh("umount " + dir)
	e.must(e.bed.Run(e.long(), host))
	e.healthy("n1")
}

// damagedPrimary does the same to the primary n1, while its PostgreSQL runs on.
func (e edge) damagedPrimary() {
	e.done("n1", "config", "set", "profile=wide", "--yes") // with time to restart and compare before n2 acts
	e.until("n1 to promise for long", func() error {
		r, err := e.report("n1")
		if err == nil && (r.Gate.Promise < 15*time.Second || r.Gate.OpenAs != string(gate.ModeOwner)) {
			err = fmt.Errorf("its gate says %+v", r.Gate)
		}
		return err
	})
	e.must(e.bed.Kill("n1"))
	e.loseRecord("n1")
	e.must(e.bed.Run(e.long(), "n1"))
	e.until("n2 to take over, and n1 to be shut", func() error {
		n2, err2 := e.report("n2") // first: it takes over when n1 has shut
		n1, err1 := e.report("n1")
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		both := []string{n1.Gate.OpenAs, n2.Gate.OpenAs}
		switch {
		case both[0] == both[1] && both[0] == string(gate.ModeOwner):
			safety.TwoPrimaries.Fatalf(e.t, "n1 and n2 are both open for writing")
		case both[1] != string(gate.ModeOwner) || !n1.Etcd.Differs:
			return fmt.Errorf("n1 is open as %q, n2 as %q", both[0], both[1])
		}
		return nil
	})
}

// report is what a node says of itself.
func (e edge) report(host string) (api.Report, error) {
	paths := config.DefaultPaths()
	paths.Run = e.bed.Host(host).Path(paths.Run)
	r, err := api.NewLocal(paths).Report(e.long())
	if err == nil && r.Gate == nil {
		err = errors.New("nothing is known of the gate of " + host)
	}
	return r, err
}

// keepsOff waits until a node could have taken over for long, and has not.
func (e edge) keepsOff(host, why string) {
	e.t.Helper()
	e.until(host+" to leave the gate alone", func() error {
		r, err := e.report(host)
		if err != nil {
			return err
		}
		if r.Postgres.Role == "primary" || r.Gate.Self || r.Gate.OpenAs == string(gate.ModeOwner) {
			safety.TwoPrimaries.Fatalf(e.t, "%s took over with damaged etcd data: role %s, gate %+v", host, r.Postgres.Role, r.Gate)
		}
		if r.Postgres.Role != "replica" || !r.Gate.Quorum || r.Gate.Silent < 10*time.Second || !strings.Contains(r.Gate.Waits, why) {
			return fmt.Errorf("PostgreSQL is a %s, and the gate says %+v", r.Postgres.Role, r.Gate)
		}
		return nil
	})
}

// loseRecord takes the newest write of the gate's record out of the database of a host's
// etcd, which does not run.
func (e edge) loseRecord(host string) {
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
