//go:build full && extended

package recovery

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// damage is what a failing disk does to one node, and what happens next.
type damage struct {
	harm, role, sequel string
	inToast            bool
}

// damageOf gives each combination of a harm, a role and a sequel once in 18 consecutive seeds.
func damageOf(seed int) damage {
	return damage{
		harm:    []string{"zeroed", "truncated", "hole"}[seed%3],
		role:    []string{"primary", "replica"}[seed%2],
		sequel:  []string{"backup", "failover", "restore"}[(seed/6+seed)%3],
		inToast: seed/2%2 == 1,
	}
}

// damageTrial has a table in a tablespace. Only the table t changes after the damage.
type damageTrial struct {
	*trial
	damage
	node string // the damaged one
}

const (
	tablespaceDir   = DataDisk + "/tablespace"
	createDocuments = `DROP TABLE IF EXISTS documents; CREATE TABLE documents (id int PRIMARY KEY, body text) TABLESPACE second;
		ALTER TABLE documents ALTER body SET STORAGE EXTERNAL;
		INSERT INTO documents SELECT i, repeat(md5(i::text), CASE i % 20 WHEN 0 THEN 200 ELSE 5 END) FROM generate_series(1, 4000) i`
	documentsChecksum = "SELECT count(*), sum(hashtext(body)) FROM documents"
)

// TestRecoveryFromDamage runs the seeds in PGHA_DAMAGE.
func TestRecoveryFromDamage(t *testing.T) {
	seeds := strings.Fields(cmp.Or(os.Getenv("PGHA_DAMAGE"), "1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20"))
	for len(seeds) > 0 {
		tried := 1 // also if the cluster cannot be created
		t.Run("cluster", func(t *testing.T) { tried = damageOneCluster(t, seeds) })
		seeds = seeds[tried:]
	}
}

// damageOneCluster runs seeds until one fails, and returns their number.
func damageOneCluster(t *testing.T, seeds []string) int {
	s := newSuite(t, OffSite)
	for _, name := range dataNodes {
		_, err := s.Host(name).Run(limit(t), "install", "-d", "-o", "postgres", "-m", "700", tablespaceDir)
		clustertest.Must(t, err)
	}
	s.Query(t, "n1", "CREATE TABLESPACE second LOCATION '"+tablespaceDir+"'")
	for i, text := range seeds {
		seed, err := strconv.Atoi(text)
		clustertest.Must(t, err)
		state := State{Primary: Intact, Replica: Intact, Witness: Intact, Backups: OffSite}
		random := rand.New(rand.NewPCG(uint64(seed), 1))
		d := &damageTrial{trial: &trial{Suite: s, ledger: ledger{State: state}, random: random}, damage: damageOf(seed)}
		if !t.Run(fmt.Sprintf("%d-%s-%s-%s", seed, d.harm, d.role, d.sequel), d.run) {
			return i + 1
		}
	}
	return len(seeds)
}

func (d *damageTrial) run(t *testing.T) {
	t.Cleanup(func() { d.showStateIfFailed(t) })
	d.chooseBackup = d.restoreDocuments
	d.prepare(t)
	d.node = map[string]string{"primary": d.hosts[0].name, "replica": d.hosts[1].name}[d.role]
	d.Query(t, "n1", createDocuments)
	want := d.Query(t, "n1", documentsChecksum)
	d.backUp(t)
	d.MustRun(t, "n1", "doctor", "--data")
	var err error
	d.writer, err = d.StartWriter(t.Context(), d.NextID(), dataNodes...)
	clustertest.Must(t, err)
	defer d.writer.Stop()

	d.inflict(t)
	if d.sequel == "failover" {
		d.failOver(t)
	}
	d.AwaitCommit(t, d.writer)
	writes := d.writer.Stop()
	if d.sequel != "failover" {
		d.backUp(t, "--full")
	}
	out, _ := d.Pgha(limit(t), "n1", "doctor", "--data") // as the schedule would; the rows below judge its verdict
	logf(t, "%s", out)
	if d.sequel == "restore" {
		point := fmt.Sprint("damage", d.NextID())
		d.MustRun(t, "n1", "backup", "point", point)
		logf(t, "%s", d.MustRun(t, "n1", "restore", "--yes", "--to", "point:"+point))
		out, _ = d.Pgha(limit(t), "n1", "doctor", "--data") // a rewound replica still has its own files
		logf(t, "%s", out)
	}
	d.followAdvice(t)
	d.checkCommits(t, writes)
	d.checkReplica(t)
	for _, name := range dataNodes {
		d.CheckData(t, safety.LostCommits, name, documentsChecksum, want, "--node", name)
	}
	d.checkFiles(t)
	var restored api.Beside
	clustertest.Decode(t, d.MustRun(t, "n1", "restore", "--beside", "--json", "--to", "latest"), &restored)
	d.CheckData(t, safety.WrongRestoredData, restored.Node, documentsChecksum, want, "--beside")
	d.MustRun(t, "n1", "restore", "drop", "--yes")
}

// failOver returns when the former primary follows again, or is kept from it.
func (d *damageTrial) failOver(t *testing.T) {
	primary := d.AwaitStatus(t, witness, "a replica in sync", func(s api.Status) bool { return s.Survives }).Leader
	clustertest.Must(t, d.PowerOff(primary))
	d.AwaitCommit(t, d.writer)
	clustertest.Must(t, d.PowerOn(limit(t), primary))
	d.AwaitStatus(t, primary, "the former primary", func(s api.Status) bool {
		return s.Leader != primary && (s.Survives || s.Conditions.Has(api.CodeDataDamaged))
	})
}

var restoreCommand = regexp.MustCompile(`pgha restore --to .* --table .*`)

// restoreDocuments takes the rows from the restore that pgha recover data prints. They have not changed, so they need no merge.
func (d *damageTrial) restoreDocuments(t *testing.T, step api.NextStep) {
	advice, err := d.Host(step.Node).Command(limit(t), d.Binary(), "recover", "data", "--yes").CombinedOutput()
	logf(t, "%s", advice)
	if err == nil {
		return
	}
	d.runCommand(t, api.NextStep{Action: api.StepRun, Node: step.Node, Command: string(restoreCommand.Find(advice))})
	schema := d.Query(t, step.Node, "SELECT quote_ident(max(nspname)) FROM pg_namespace WHERE nspname LIKE 'restored%'")
	// The concatenation decompresses the values, so that they return to the TOAST table.
	d.Query(t, step.Node, "TRUNCATE documents; INSERT INTO documents SELECT id, body || '' FROM "+schema+".documents")
	d.MustRun(t, step.Node, "recover", "data", "--yes")
}
