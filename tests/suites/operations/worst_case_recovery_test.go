//go:build full

package operations

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// recoveryRig carries state between the steps of TestRecovery.
type recoveryRig struct {
	*testRig
	lost, survivor string // the lost primary and the remaining node
	recoveries     int    // each one increments the generation of the cluster
}

// TestRecovery follows the disaster runbooks: a VM rolled back to a snapshot, a wiped disk, a power cut after which only one node
// boots, and a quorum loss after which the lost nodes return.
//
// It leaves a single node, so it must run last: this file's name must sort last in the package.
func TestRecovery(t *testing.T) {
	r := &recoveryRig{testRig: sharedRig(t)}
	r.Setup(t, func(*testing.T) { r.recoveries = 0 })
	r.Scenario(t, "snapshots", r.testSnapshots)
	r.Step(t, "a VM is put back from a snapshot", r.testVMRollback)
	r.Step(t, "a disk is wiped", r.testWipedDisk)
	r.Scenario(t, "the majority is lost and returns", func(t *testing.T) {
		r.testOneNodeAfterPowerCut(t)
		r.testQuorumRecovery(t)
		r.testLostNodesReturn(t)
		r.testLostNodesRejoin(t)
	})
	r.Scenario(t, "a snapshot is restored and addresses change", func(t *testing.T) {
		r.testSnapshotRestore(t)
		r.testAddressChange(t)
	})
}

// testSnapshots covers the etcd snapshots described in docs/incidents/recover.md.
func (r *recoveryRig) testSnapshots(t *testing.T) {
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
	r.MustFail(t, "n1", []string{"snapshot", "save", "/var/lib/pgha/mine.snap"}, "already exists")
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

// testVMRollback follows docs/incidents/recover.md for the worst case: the snapshot is of a primary that has since been replaced.
func (r *recoveryRig) testVMRollback(t *testing.T, w *testbed.Writer) {
	old := r.AwaitStatus(t, "n2", "a primary", func(s api.Status) bool { return s.Leader != "" }).Leader
	survivor := clustertest.OtherDataNode(old)
	r.mustPowerOff(t, old)
	disk := r.snapshotDisk(t, old)
	r.AwaitStatus(t, survivor, "the new primary", func(s api.Status) bool { return s.Leader == survivor })
	r.mustPowerOn(t, old)
	r.AwaitHealthy(t)
	r.until(t, survivor+" has seen "+old+" since", func() error { return r.checkSeenSinceStart(survivor, old) })
	r.mustPowerOff(t, old)
	r.restoreDisk(t, old, disk)
	r.mustPowerOn(t, old)
	awaitSelfFenced := func(advice string) {
		t.Helper()
		s := r.AwaitStatus(t, old, "refusal to serve", func(s api.Status) bool {
			return s.Conditions.Has(api.CodeDiskRolledBack) && strings.Contains(strings.Join(s.ToDo, " "), advice)
		})
		if s.Health != api.Unknown {
			t.Errorf("health %s: %s", s.Health, s.Verdict)
		}
	}
	awaitSelfFenced("pgha reset --force")
	r.AwaitCommit(t, w)
	r.awaitPostgresStopped(t, old)
	// The node must stay fenced when the peer that revealed the rollback is unreachable.
	r.mustPowerOff(t, old)
	if err := r.Host(survivor).LinkDown(); err != nil {
		t.Fatal(err)
	}
	r.mustPowerOn(t, old)
	awaitSelfFenced("bring back " + survivor)
	if err := r.Host(survivor).LinkUp(); err != nil {
		t.Fatal(err)
	}
	r.AwaitCommit(t, w)
	r.MustRun(t, old, "reset", "--force", "--yes")
	r.rejoinWiped(t, old, survivor)
}

// testWipedDisk follows docs/incidents/replace-a-vm.md.
func (r *recoveryRig) testWipedDisk(t *testing.T, w *testbed.Writer) {
	leader := r.AwaitHealthy(t).Leader
	wiped := clustertest.OtherDataNode(leader)
	r.mustPowerOff(t, wiped)
	for _, dir := range []string{"lib", "etc"} {
		all, err := filepath.Glob(filepath.Join(r.Host(wiped).Dir(), dir, "*"))
		if err != nil || len(all) == 0 {
			t.Fatalf("there is no disk to wipe: %v", err)
		}
		for _, path := range all {
			if err := os.RemoveAll(path); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := r.Host(wiped).PowerOn(timeoutCtx(t, waitTimeout)); err != nil {
		t.Fatal(err)
	}
	r.MustFail(t, wiped, []string{"recover", "quorum", "--yes"}, "not a node")
	r.AwaitCommit(t, w)
	r.rejoinWiped(t, wiped, leader)
}

// testOneNodeAfterPowerCut checks that a node without quorum does not serve and suggests the steps in docs/incidents/recover.md.
func (r *recoveryRig) testOneNodeAfterPowerCut(t *testing.T) {
	s := r.AwaitHealthy(t)
	w, err := r.StartWriter(t.Context(), r.NextID(), "n1", "n2")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Stop() })
	r.AwaitCommit(t, w)
	r.lost, r.survivor = s.Leader, clustertest.OtherDataNode(s.Leader)
	for _, host := range []string{"witness", r.lost, r.survivor} { // this order prevents a failover
		r.mustPowerOff(t, host)
	}
	r.Writes = append(r.Writes, w.Stop()...)
	r.mustPowerOn(t, r.survivor)
	s = r.AwaitStatus(t, r.survivor, "what it waits for", func(s api.Status) bool {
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
	if s.Leader == r.survivor {
		safety.SplitBrain.Errorf(t, "%s leads without a majority", s.Leader)
	} else if s.Leader != "" {
		t.Errorf("status names %s as the primary, although its host is off", s.Leader)
	}
	r.awaitPostgresStopped(t, r.survivor)
}

// testQuorumRecovery follows docs/incidents/recover.md.
func (r *recoveryRig) testQuorumRecovery(t *testing.T) {
	r.MustFail(t, r.survivor, []string{"recover", "quorum"}, "--yes")
	// Recovery must be refused while a member is alive. A plain listener stands in for the witness, because the real one would
	// restore quorum and this node would take over in generation 1.
	if err := r.Host("witness").PowerOn(timeoutCtx(t, waitTimeout)); err != nil {
		t.Fatal(err)
	}
	l := r.occupyPort(t, "witness", ":8432")
	r.MustFail(t, r.survivor, []string{"recover", "quorum", "--yes"}, "witness answers on")
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	r.mustPowerOff(t, "witness")
	out := r.MustRun(t, r.survivor, "recover", "quorum", "--yes", "--json")
	var result struct {
		Result api.RecoverResult `json:"result"`
	}
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	r.recoveries++
	got := result.Result
	if got.Generation != 2 || len(got.Lost) != 2 || got.Leader != r.survivor || got.Snapshot == "" || got.OldEtcd == "" {
		t.Errorf("recovered as %+v", got)
	}
	r.AwaitStatus(t, r.survivor, "a primary that is alone",
		func(s api.Status) bool { return s.Leader == r.survivor && len(s.Members) == 1 })
	r.checkSurvivorWritable(t)
	r.checkTimelineGap(t, r.survivor, 100)
	r.awaitEventText(t, r.survivor, "generation 2 was begun on "+r.survivor)
}

// testLostNodesReturn boots the old quorum while it cannot reach the new generation. It unavoidably starts serving, but must
// fence itself once the link is restored.
func (r *recoveryRig) testLostNodesReturn(t *testing.T) {
	if err := r.Host(r.survivor).LinkDown(); err != nil {
		t.Fatal(err)
	}
	r.mustPowerOn(t, r.lost)
	r.mustPowerOn(t, "witness")
	r.AwaitStatus(t, r.lost, "the old primary to serve", func(s api.Status) bool { return s.Leader == r.lost })
	if err := r.Host(r.survivor).LinkUp(); err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{r.lost, "witness"} {
		s := r.AwaitCondition(t, host, api.CodeGenerationReplaced)
		if !strings.Contains(s.Verdict, r.survivor+" has replaced by generation 2 at") || s.Health != api.Unknown ||
			!strings.Contains(strings.Join(s.ToDo, " "), "pgha reset") {
			t.Errorf("%s says %s: %s %q", host, s.Health, s.Verdict, s.ToDo)
		}
	}
	r.awaitPostgresStopped(t, r.lost)
	r.AwaitStatus(t, r.survivor, "the new primary", func(s api.Status) bool { return s.Leader == r.survivor })
	// The node must stay fenced after a restart, even if the new generation is unreachable.
	r.mustPowerOff(t, r.lost)
	if err := r.Host(r.survivor).LinkDown(); err != nil {
		t.Fatal(err)
	}
	r.mustPowerOn(t, r.lost)
	r.AwaitCondition(t, r.lost, api.CodeGenerationReplaced)
	r.awaitPostgresStopped(t, r.lost)
	if err := r.Host(r.survivor).LinkUp(); err != nil {
		t.Fatal(err)
	}
}

func (r *recoveryRig) testLostNodesRejoin(t *testing.T) {
	for _, host := range []string{r.lost, "witness"} {
		r.MustRun(t, host, "reset", "--yes")
	}
	if _, err := r.Join(timeoutCtx(t, 2*waitTimeout), r.lost, r.createToken(t, r.survivor)); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Join(timeoutCtx(t, 2*waitTimeout), "witness", r.createToken(t, r.survivor, "--witness"), "--witness"); err != nil {
		t.Fatal(err)
	}
	if leader := r.AwaitHealthy(t).Leader; leader != r.survivor {
		t.Errorf("%s leads, not %s", leader, r.survivor)
	}
	r.checkNoLostCommits(t, r.survivor)
	r.checkNewReplicaHasHistory(t)
	r.checkFirstPromotionWritesFewFiles(t)
}

// checkNewReplicaHasHistory looks for each of the primary's history files. The replica also has the placeholders of the next skip.
func (r *recoveryRig) checkNewReplicaHasHistory(t *testing.T) {
	const listSQL = "SELECT name FROM pg_ls_dir('pg_wal') name WHERE name LIKE '%.history'"
	onReplica := r.Query(t, r.lost, listSQL, "--node", r.lost)
	for name := range strings.FieldsSeq(r.Query(t, r.survivor, listSQL)) {
		if !strings.Contains(onReplica, name) {
			t.Errorf("the new replica lacks the primary's %s", name)
		}
	}
}

// checkFirstPromotionWritesFewFiles switches over to the node that has joined. Clients would wait for the files of the skipped timelines.
func (r *recoveryRig) checkFirstPromotionWritesFewFiles(t *testing.T) {
	countFiles := func() int {
		const countSQL = "SELECT count(*) FROM pg_ls_dir('pg_wal') name WHERE name LIKE '%.history'"
		count, err := strconv.Atoi(r.Query(t, r.lost, countSQL, "--node", r.lost))
		must.Succeed(t, err)
		return count
	}
	var before int
	r.until(t, "the history files of the skipped timelines", func() error {
		if before = countFiles(); before < 90 {
			return fmt.Errorf("%s has %d", r.lost, before)
		}
		return nil
	})
	r.MustRun(t, r.survivor, "switchover", "--yes")
	r.AwaitHealthy(t)
	if written := countFiles() - before; written > 20 {
		t.Errorf("the first promotion of %s wrote %d history files", r.lost, written)
	}
}

// testSnapshotRestore follows the second half of docs/incidents/recover.md.
func (r *recoveryRig) testSnapshotRestore(t *testing.T) {
	r.survivor = r.AwaitHealthy(t).Leader
	r.lost = clustertest.OtherDataNode(r.survivor)
	r.checkSurvivorWritable(t) // these commits must survive the restore
	r.MustRun(t, r.survivor, "snapshot", "save", "/var/lib/pgha/two.snap")
	r.mustPowerOff(t, r.lost)
	r.mustPowerOff(t, "witness")
	out := r.MustRun(t, r.survivor, "snapshot", "restore", "--yes", "--json", "/var/lib/pgha/two.snap")
	var result struct {
		Result api.RecoverResult `json:"result"`
	}
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	r.recoveries++
	if int(result.Result.Generation) != 1+r.recoveries || result.Result.Leader != r.survivor {
		t.Errorf("restored as %+v", result.Result)
	}
	r.checkSurvivorWritable(t)
}

// testAddressChange follows docs/incidents/recover.md on a node that has quorum alone and takes another member's former address.
func (r *recoveryRig) testAddressChange(t *testing.T) {
	r.mustPowerOn(t, "witness")
	r.MustRun(t, "witness", "reset", "--force", "--yes")
	if _, err := r.Join(timeoutCtx(t, waitTimeout), "witness", r.createToken(t, r.survivor, "--witness"), "--witness"); err != nil {
		t.Fatal(err)
	}
	r.mustPowerOff(t, "witness")
	old, next := r.Addr(r.survivor), r.Addr("witness")
	// deleting the old address may also remove the new one
	for _, change := range [][]string{{"add", next + "/24"}, {"del", old + "/24"}, {"replace", next + "/24"}} {
		if _, err := r.Host(r.survivor).Run(timeoutCtx(t, waitTimeout), "ip", "address", change[0], change[1], "dev", "eth0"); err != nil {
			t.Fatal(err)
		}
	}
	r.AwaitStatus(t, r.survivor, "the way out", func(s api.Status) bool {
		return strings.Contains(strings.Join(s.ToDo, " "), "if all hosts have new ones: pgha help all-hosts-have-new-addresses")
	})
	if err := r.Signal(r.survivor, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	path := r.Host(r.survivor).Path("/etc/pgha/pgha.yml")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(data), "address: "+old, "address: "+next, 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := r.Run(timeoutCtx(t, waitTimeout), r.survivor); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, r.survivor, "the daemon", func(s api.Status) bool { return s.SeenBy != "" })
	r.MustRun(t, r.survivor, "recover", "quorum", "--yes")
	s := r.AwaitStatus(t, r.survivor, "the primary at its new address",
		func(s api.Status) bool { return s.Leader == r.survivor && len(s.ReadWrite) == 1 })
	if s.ReadWrite[0] != next+":5432" || s.Members[0].Addr.String() != next {
		t.Errorf("the cluster is at %v, want %s", s.ReadWrite, next)
	}
}

// checkSurvivorWritable checks that the survivor accepts writes and has every acknowledged commit.
func (r *recoveryRig) checkSurvivorWritable(t *testing.T) {
	t.Helper()
	w, err := r.StartWriter(t.Context(), r.NextID(), r.survivor)
	if err != nil {
		t.Fatal(err)
	}
	r.AwaitCommit(t, w)
	r.Writes = append(r.Writes, w.Stop()...)
	r.checkNoLostCommits(t, r.survivor)
}

func (r *recoveryRig) mustPowerOff(t *testing.T, host string) {
	t.Helper()
	if err := r.PowerOff(host); err != nil {
		t.Fatal(err)
	}
}

func (r *recoveryRig) mustPowerOn(t *testing.T, host string) {
	t.Helper()
	if err := r.PowerOn(timeoutCtx(t, waitTimeout), host); err != nil {
		t.Fatal(err)
	}
}

func (r *recoveryRig) until(t *testing.T, desc string, f func() error) {
	t.Helper()
	if err := testbed.Until(timeoutCtx(t, waitTimeout), desc, f); err != nil {
		t.Fatal(err)
	}
}

func (r *recoveryRig) snapshots(t *testing.T, host string) []api.SnapshotInfo {
	t.Helper()
	var all []api.SnapshotInfo
	if err := json.Unmarshal([]byte(r.MustRun(t, host, "snapshot", "list", "--json")), &all); err != nil {
		t.Fatal(err)
	}
	return all
}

func (r *recoveryRig) createToken(t *testing.T, host string, args ...string) string {
	t.Helper()
	return r.JoinToken(t, host, append([]string{"token", "create", "--json"}, args...)...)
}

// rejoinWiped rejoins a wiped host under its old name. A plain join must fail and suggest pgha member replace.
func (r *recoveryRig) rejoinWiped(t *testing.T, host, peer string) {
	t.Helper()
	join := []string{"join", "--no-service", "--yes", "--memory", testbed.Memory,
		"--name", host, "--address", r.Addr(host), r.createToken(t, peer)}
	r.MustFail(t, host, join, "pgha member replace "+host)
	token := r.JoinToken(t, peer, "member", "replace", "--json", host)
	if _, err := r.Join(timeoutCtx(t, 2*waitTimeout), host, token); err != nil {
		t.Fatal(err)
	}
}

func (r *recoveryRig) awaitPostgresStopped(t *testing.T, host string) {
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

// snapshotDisk copies the disk of a powered-off host and returns the copy's path.
func (r *recoveryRig) snapshotDisk(t *testing.T, host string) string {
	t.Helper()
	to := t.TempDir()
	if out, err := exec.Command("cp", "-a", r.Host(host).Dir()+"/.", to).CombinedOutput(); err != nil {
		t.Fatalf("copy disk: %v: %s", err, out)
	}
	return to
}

func (r *recoveryRig) restoreDisk(t *testing.T, host, from string) {
	t.Helper()
	for _, dir := range []string{"etc", "lib"} {
		path := filepath.Join(r.Host(host).Dir(), dir)
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("cp", "-a", filepath.Join(from, dir), path).CombinedOutput(); err != nil {
			t.Fatalf("put disk back: %v: %s", err, out)
		}
	}
}

// checkSeenSinceStart returns an error unless observer has heard from peer since peer last started.
func (r *recoveryRig) checkSeenSinceStart(observer, peer string) error {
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
	for host, v := range map[string]any{observer: &seen, peer: &own} {
		data, err := os.ReadFile(r.Host(host).Path("/var/lib/pgha/marks.json"))
		if err != nil {
			return err
		}
		if err := json.Unmarshal(data, v); err != nil {
			return err
		}
	}
	if len(own.Runs) == 0 || seen.Seen[peer].Run != own.Runs[len(own.Runs)-1].Run || seen.Seen[peer].Beat == 0 {
		return fmt.Errorf("%s has seen %+v of %s, which is at %+v", observer, seen.Seen[peer], peer, own.Runs)
	}
	return nil
}

func (r *recoveryRig) checkNoLostCommits(t *testing.T, host string) {
	t.Helper()
	lost, err := r.LostCommits(timeoutCtx(t, waitTimeout), host, r.Writes)
	if err != nil {
		t.Fatal(err)
	}
	if len(lost) > 0 {
		safety.LostCommits.Errorf(t, "%d of %d acknowledged commits are lost, the first is %d",
			len(lost), len(testbed.Acked(r.Writes)), lost[0])
	}
}
