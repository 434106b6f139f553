//go:build full

package day2

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
	"pgha/tests/safety"
)

// recovery is a cluster with the nodes of the last steps.
type recovery struct {
	*rig
	lost, left string // the primary that is lost, and the node that goes on
	recoveries int    // each one increments the generation of the cluster
}

// TestRecovery carries out the runbooks of what nobody hopes for: a VM put back
// from a snapshot, a wiped disk, a power cut after which one node comes back, and
// the loss of a majority, whose nodes then turn up again. It is the last test of this
// package, as it leaves one node alone.
func TestRecovery(t *testing.T) {
	r := &recovery{rig: three(t)}
	r.Setup(t, func(*testing.T) { r.recoveries = 0 })
	r.Scenario(t, "snapshots", r.snapshotsAreKept)
	r.Step(t, "a VM is put back from a snapshot", r.vmIsPutBack)
	r.Step(t, "a disk is wiped", r.diskIsWiped)
	r.Scenario(t, "the majority is lost and returns", func(t *testing.T) {
		r.oneNodeAfterPowerCut(t)
		r.quorumIsRecovered(t)
		r.lostComeBack(t)
		r.lostJoinAgain(t)
	})
	r.Scenario(t, "a snapshot is restored and addresses change", func(t *testing.T) {
		r.snapshotIsRestored(t)
		r.addressesAreNew(t)
	})
}

// snapshotsAreKept: docs/runbooks/recover.md.
func (r *recovery) snapshotsAreKept(t *testing.T) {
	for _, host := range []string{"n1", "n2", "witness"} {
		r.until(t, "a daily snapshot on "+host, func() error {
			for _, s := range r.snapshots(t, host) {
				if s.Reason == "daily" && s.Damaged == "" && s.Node == host && s.Revision > 0 && s.Generation == 1 {
					return nil
				}
			}
			return errors.New("there is none")
		})
	}
	r.MustRun(t, "n1", "snapshot", "save", "/var/lib/pgha/mine.snap")
	r.MustFail(t, "n1", []string{"snapshot", "save", "/var/lib/pgha/mine.snap"}, "is there already")
	r.MustFail(t, "n1", []string{"snapshot", "restore", "--yes", "/var/lib/pgha/mine.snap"}, "n2 answers on", "witness answers on")
	r.MustFail(t, "n1", []string{"recover", "quorum", "--yes"}, "there is nothing to recover")
	r.MustFail(t, "witness", []string{"recover", "quorum", "--yes"}, "this is a witness", "n1, n2")
	path := r.Host("n1").Path("/var/lib/pgha/mine.snap")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)/2] ^= 1
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	r.MustFail(t, "n1", []string{"snapshot", "restore", "--yes", "/var/lib/pgha/mine.snap"}, "damaged snapshot")
}

// vmIsPutBack: docs/runbooks/recover.md, with the worst of disks: one of a
// primary that was replaced since.
func (r *recovery) vmIsPutBack(t *testing.T, w *testbed.Writer) {
	old := r.AwaitStatus(t, "n2", "a primary", func(s api.Status) bool { return s.Leader != "" }).Leader
	survivor := clustertest.OtherDataNode(old)
	r.off(t, old)
	disk := r.copyDisk(t, old)
	r.AwaitStatus(t, survivor, "the new primary", func(s api.Status) bool { return s.Leader == survivor })
	r.on(t, old)
	r.AwaitHealthy(t)
	r.until(t, survivor+" has seen "+old+" since", func() error { return r.seenSince(survivor, old) })
	r.off(t, old)
	r.putDiskBack(t, old, disk)
	r.on(t, old)
	said := func() {
		t.Helper()
		s := r.AwaitStatus(t, old, "refusal to serve", func(s api.Status) bool {
			return s.Conditions.Has(api.CodeDiskRolledBack) && strings.Contains(strings.Join(s.ToDo, " "), "pgha reset --force")
		})
		if s.Health != api.Unknown {
			t.Errorf("health %s: %s", s.Health, s.Verdict)
		}
	}
	said()
	r.AwaitCommit(t, w)
	r.noPostgres(t, old)
	// It stays so when there is nobody left to ask.
	r.off(t, old)
	if err := r.Host(survivor).LinkDown(); err != nil {
		t.Fatal(err)
	}
	r.on(t, old)
	said()
	if err := r.Host(survivor).LinkUp(); err != nil {
		t.Fatal(err)
	}
	r.AwaitCommit(t, w)
	r.MustRun(t, old, "reset", "--force", "--yes")
	r.joinAnew(t, old, survivor)
}

// diskIsWiped: docs/runbooks/replace-a-vm.md.
func (r *recovery) diskIsWiped(t *testing.T, w *testbed.Writer) {
	leader := r.AwaitHealthy(t).Leader
	gone := clustertest.OtherDataNode(leader)
	r.off(t, gone)
	for _, dir := range []string{"lib", "etc"} {
		all, err := filepath.Glob(filepath.Join(r.Host(gone).Dir(), dir, "*"))
		if err != nil || len(all) == 0 {
			t.Fatalf("there is no disk to wipe: %v", err)
		}
		for _, path := range all {
			if err := os.RemoveAll(path); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := r.Host(gone).PowerOn(within(t, wait)); err != nil {
		t.Fatal(err)
	}
	r.MustFail(t, gone, []string{"recover", "quorum", "--yes"}, "not a node")
	r.AwaitCommit(t, w)
	r.joinAnew(t, gone, leader)
}

// oneNodeAfterPowerCut: docs/runbooks/recover.md.
func (r *recovery) oneNodeAfterPowerCut(t *testing.T) {
	s := r.AwaitHealthy(t)
	w, err := r.StartWriter(t.Context(), r.NextID(), "n1", "n2")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Stop() })
	r.AwaitCommit(t, w)
	r.lost, r.left = s.Leader, clustertest.OtherDataNode(s.Leader)
	for _, host := range []string{"witness", r.lost, r.left} { // in this order nobody can take over meanwhile
		r.off(t, host)
	}
	r.Writes = append(r.Writes, w.Stop()...)
	r.on(t, r.left)
	s = r.AwaitStatus(t, r.left, "what it waits for", func(s api.Status) bool {
		return s.Health != api.Healthy && strings.Contains(strings.Join(s.ToDo, "; "), "pgha recover quorum")
	})
	todo := strings.Join(s.ToDo, "; ")
	for _, word := range []string{"start ", r.lost, "witness", "synchronous replica of " + r.lost, "lost for good"} {
		if !strings.Contains(todo, word) {
			t.Errorf("%q is not said: %s", word, todo)
		}
	}
	if s.Health != api.NoLeader && s.Health != api.Unknown {
		t.Errorf("health is %s: %s", s.Health, s.Verdict)
	}
	if s.Leader == r.left {
		safety.TwoPrimaries.Errorf(t, "%s leads without a majority", s.Leader)
	} else if s.Leader != "" {
		t.Errorf("status names %s as the primary, although its host is off", s.Leader)
	}
	r.noPostgres(t, r.left)
}

// quorumIsRecovered: docs/runbooks/recover.md.
func (r *recovery) quorumIsRecovered(t *testing.T) {
	r.MustFail(t, r.left, []string{"recover", "quorum"}, "--yes")
	// A member that is alive must be used. Something else answers in its place: with
	// it there would be a quorum, and this node would take over in generation 1.
	if err := r.Host("witness").PowerOn(within(t, wait)); err != nil {
		t.Fatal(err)
	}
	l := r.listen(t, "witness", ":8432")
	r.MustFail(t, r.left, []string{"recover", "quorum", "--yes"}, "witness answers on")
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	r.off(t, "witness")
	out := r.MustRun(t, r.left, "recover", "quorum", "--yes", "--json")
	var result struct {
		Result api.RecoverResult `json:"result"`
	}
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	r.recoveries++
	got := result.Result
	if got.Generation != 2 || len(got.Lost) != 2 || got.Leader != r.left || got.Snapshot == "" || got.OldEtcd == "" {
		t.Errorf("recovered as %+v", got)
	}
	r.AwaitStatus(t, r.left, "a primary that is alone", func(s api.Status) bool { return s.Leader == r.left && len(s.Members) == 1 })
	r.takesWrites(t)
	r.skippedTimelines(t, r.left, 100)
	r.eventSays(t, r.left, "generation 2 was begun on "+r.left)
}

// lostComeBack: the old majority comes up where it cannot reach the new
// generation, which nobody can prevent, and gives way as soon as it can.
func (r *recovery) lostComeBack(t *testing.T) {
	if err := r.Host(r.left).LinkDown(); err != nil {
		t.Fatal(err)
	}
	r.on(t, r.lost)
	r.on(t, "witness")
	r.AwaitStatus(t, r.lost, "the old primary to serve", func(s api.Status) bool { return s.Leader == r.lost })
	if err := r.Host(r.left).LinkUp(); err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{r.lost, "witness"} {
		s := r.AwaitCondition(t, host, api.CodeGenerationReplaced)
		if !strings.Contains(s.Verdict, r.left+" has replaced by generation 2 at") || s.Health != api.Unknown || !strings.Contains(strings.Join(s.ToDo, " "), "pgha reset") {
			t.Errorf("%s says %s: %s %q", host, s.Health, s.Verdict, s.ToDo)
		}
	}
	r.noPostgres(t, r.lost)
	r.AwaitStatus(t, r.left, "the new primary", func(s api.Status) bool { return s.Leader == r.left })
	// It stays so after a restart, also where the new generation is silent.
	r.off(t, r.lost)
	if err := r.Host(r.left).LinkDown(); err != nil {
		t.Fatal(err)
	}
	r.on(t, r.lost)
	r.AwaitCondition(t, r.lost, api.CodeGenerationReplaced)
	r.noPostgres(t, r.lost)
	if err := r.Host(r.left).LinkUp(); err != nil {
		t.Fatal(err)
	}
}

func (r *recovery) lostJoinAgain(t *testing.T) {
	for _, host := range []string{r.lost, "witness"} {
		r.MustRun(t, host, "reset", "--yes")
	}
	if _, err := r.Join(within(t, 2*wait), r.lost, r.token(t, r.left)); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Join(within(t, 2*wait), "witness", r.token(t, r.left, "--witness"), "--witness"); err != nil {
		t.Fatal(err)
	}
	if leader := r.AwaitHealthy(t).Leader; leader != r.left {
		t.Errorf("%s leads, not %s", leader, r.left)
	}
	r.nothingLostOn(t, r.left)
}

// snapshotIsRestored: docs/runbooks/recover.md, its second half.
func (r *recovery) snapshotIsRestored(t *testing.T) {
	r.left = r.AwaitHealthy(t).Leader
	r.lost = clustertest.OtherDataNode(r.left)
	r.takesWrites(t) // these commits must survive the restore
	r.MustRun(t, r.left, "snapshot", "save", "/var/lib/pgha/two.snap")
	r.off(t, r.lost)
	r.off(t, "witness")
	out := r.MustRun(t, r.left, "snapshot", "restore", "--yes", "--json", "/var/lib/pgha/two.snap")
	var result struct {
		Result api.RecoverResult `json:"result"`
	}
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	r.recoveries++
	if int(result.Result.Generation) != 1+r.recoveries || result.Result.Leader != r.left {
		t.Errorf("restored as %+v", result.Result)
	}
	r.takesWrites(t)
}

// addressesAreNew: docs/runbooks/recover.md, on a node that is a majority by itself and gets the
// address that another one had.
func (r *recovery) addressesAreNew(t *testing.T) {
	r.on(t, "witness")
	r.MustRun(t, "witness", "reset", "--force", "--yes")
	if _, err := r.Join(within(t, wait), "witness", r.token(t, r.left, "--witness"), "--witness"); err != nil {
		t.Fatal(err)
	}
	r.off(t, "witness")
	old, next := r.Addr(r.left), r.Addr("witness")
	for _, change := range [][]string{{"add", next + "/24"}, {"del", old + "/24"}, {"replace", next + "/24"}} { // the second may go with the first
		if _, err := r.Host(r.left).Run(within(t, wait), "ip", "address", change[0], change[1], "dev", "eth0"); err != nil {
			t.Fatal(err)
		}
	}
	r.AwaitStatus(t, r.left, "the way out", func(s api.Status) bool {
		return strings.Contains(strings.Join(s.ToDo, " "), "if all hosts have new ones: pgha help all-hosts-have-new-addresses")
	})
	if err := r.Signal(r.left, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	path := r.Host(r.left).Path("/etc/pgha/pgha.yml")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(data), "address: "+old, "address: "+next, 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := r.Run(within(t, wait), r.left); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, r.left, "the daemon", func(s api.Status) bool { return s.SeenBy != "" })
	r.MustRun(t, r.left, "recover", "quorum", "--yes")
	s := r.AwaitStatus(t, r.left, "the primary at its new address", func(s api.Status) bool { return s.Leader == r.left && len(s.ReadWrite) == 1 })
	if s.ReadWrite[0] != next+":5432" || s.Members[0].Addr.String() != next {
		t.Errorf("the cluster is at %v, want %s", s.ReadWrite, next)
	}
}

// takesWrites: the node that is left takes commits, and has all that ever were.
func (r *recovery) takesWrites(t *testing.T) {
	t.Helper()
	w, err := r.StartWriter(t.Context(), r.NextID(), r.left)
	if err != nil {
		t.Fatal(err)
	}
	r.AwaitCommit(t, w)
	r.Writes = append(r.Writes, w.Stop()...)
	r.nothingLostOn(t, r.left)
}

func (r *recovery) off(t *testing.T, host string) {
	t.Helper()
	if err := r.PowerOff(host); err != nil {
		t.Fatal(err)
	}
}

func (r *recovery) on(t *testing.T, host string) {
	t.Helper()
	if err := r.PowerOn(within(t, wait), host); err != nil {
		t.Fatal(err)
	}
}

func (r *recovery) until(t *testing.T, what string, f func() error) {
	t.Helper()
	if err := testbed.Until(within(t, wait), what, f); err != nil {
		t.Fatal(err)
	}
}

func (r *recovery) snapshots(t *testing.T, host string) []api.SnapshotInfo {
	t.Helper()
	var all []api.SnapshotInfo
	if err := json.Unmarshal([]byte(r.MustRun(t, host, "snapshot", "list", "--json")), &all); err != nil {
		t.Fatal(err)
	}
	return all
}

func (r *recovery) token(t *testing.T, host string, args ...string) string {
	t.Helper()
	return r.JoinToken(t, host, append([]string{"token", "create", "--json"}, args...)...)
}

// joinAnew takes a host whose data is gone into the cluster under its old name.
// The join says what has to be done first.
func (r *recovery) joinAnew(t *testing.T, host, helper string) {
	t.Helper()
	join := []string{"join", "--no-service", "--yes", "--memory", testbed.Memory, "--name", host, "--address", r.Addr(host), r.token(t, helper)}
	r.MustFail(t, host, join, "pgha member replace "+host)
	token := r.JoinToken(t, helper, "member", "replace", "--json", host)
	if _, err := r.Join(within(t, 2*wait), host, token); err != nil {
		t.Fatal(err)
	}
}

// noPostgres waits until no PostgreSQL runs on a host.
func (r *recovery) noPostgres(t *testing.T, host string) {
	t.Helper()
	r.until(t, "the end of PostgreSQL on "+host, func() error {
		procs, err := r.Host(host).Processes()
		if err != nil {
			return err
		}
		for _, p := range procs {
			if len(p.Cmdline) > 0 && filepath.Base(p.Cmdline[0]) == "postgres" {
				return fmt.Errorf("%v runs", p.Cmdline)
			}
		}
		return nil
	})
}

// copyDisk takes a snapshot of a VM that is off.
func (r *recovery) copyDisk(t *testing.T, host string) string {
	t.Helper()
	to := t.TempDir()
	if out, err := exec.Command("cp", "-a", r.Host(host).Dir()+"/.", to).CombinedOutput(); err != nil {
		t.Fatalf("copy disk: %v: %s", err, out)
	}
	return to
}

func (r *recovery) putDiskBack(t *testing.T, host, from string) {
	t.Helper()
	for _, dir := range []string{"etc", "lib"} {
		at := filepath.Join(r.Host(host).Dir(), dir)
		if err := os.RemoveAll(at); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("cp", "-a", filepath.Join(from, dir), at).CombinedOutput(); err != nil {
			t.Fatalf("put disk back: %v: %s", err, out)
		}
	}
}

// seenSince says whether a node has heard of another one since that one's last
// start.
func (r *recovery) seenSince(by, of string) error {
	var seen struct {
		Seen map[string]struct {
			Run  string `json:"run"`
			Beat uint64 `json:"beat"`
		} `json:"seen"`
	}
	var own struct {
		Runs []struct {
			Run string `json:"run"`
		} `json:"runs"`
	}
	for host, v := range map[string]any{by: &seen, of: &own} {
		data, err := os.ReadFile(r.Host(host).Path("/var/lib/pgha/marks.json"))
		if err != nil {
			return err
		}
		if err := json.Unmarshal(data, v); err != nil {
			return err
		}
	}
	if len(own.Runs) == 0 || seen.Seen[of].Run != own.Runs[len(own.Runs)-1].Run || seen.Seen[of].Beat == 0 {
		return fmt.Errorf("%s has seen %+v of %s, which is at %+v", by, seen.Seen[of], of, own.Runs)
	}
	return nil
}

// nothingLostOn is nothingLost, asked on a host.
func (r *recovery) nothingLostOn(t *testing.T, host string) {
	t.Helper()
	lost, err := r.LostCommits(within(t, wait), host, r.Writes)
	if err != nil {
		t.Fatal(err)
	}
	if len(lost) > 0 {
		safety.LostCommits.Errorf(t, "%d of %d acknowledged commits are lost, the first is %d",
			len(lost), len(testbed.Acked(r.Writes)), lost[0])
	}
}
