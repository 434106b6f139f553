//go:build full && extended

package systemd_test

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"pgha/internal/pg/pgbouncer"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/safety"
)

// brokenRun is one shard of the cases.
type brokenRun struct {
	pattern       *regexp.Regexp
	shard, shards int
	results       resultDir
	cases, todo   []brokenCase // those that match the pattern; those that this shard has yet to try
}

// TestBrokenHosts tries the cases that match PGHA_CASES and belong to PGHA_SHARD, by default a sample. It leaves out those that have
// passed according to the directory PGHA_RESULTS, which several shards may share.
func TestBrokenHosts(t *testing.T) {
	pattern, err := regexp.Compile(os.Getenv("PGHA_CASES"))
	clustertest.Must(t, err)
	r := &brokenRun{pattern: pattern, results: resultDir(cmp.Or(os.Getenv("PGHA_RESULTS"), t.TempDir()))}
	_, err = fmt.Sscanf(cmp.Or(os.Getenv("PGHA_SHARD"), "1/20"), "%d/%d", &r.shard, &r.shards)
	if err != nil || r.shard < 1 || r.shard > r.shards {
		t.Fatal("PGHA_SHARD must be like 2/3, for the second of three parts")
	}
	usual := machine.ExtraPackages
	t.Cleanup(func() { machine.ExtraPackages = usual })
	machine.ExtraPackages = append(slices.Clone(usual), "pgbouncer", "?name(^postgresql-[0-9]+-cron$)")
	clustertest.Must(t, os.MkdirAll(string(r.results), 0o755))
	for isDamaged := true; isDamaged; isDamaged = isDamaged && len(r.todo) > 0 {
		isDamaged = false // also if the cluster cannot be created
		t.Run("cluster", func(t *testing.T) { isDamaged = r.tryOnOneCluster(t) })
	}
	t.Logf("the results of all shards:\n%s", countOutcomes(r.cases, r.results.read(t)))
}

// plan selects this shard's cases. Those that have failed before come last.
func (r *brokenRun) plan(t *testing.T, all []brokenCase) {
	r.cases = slices.DeleteFunc(all, func(c brokenCase) bool { return !r.pattern.MatchString(c.String()) })
	if len(r.cases) == 0 {
		t.Fatalf("no case matches %s", r.pattern)
	}
	// A hash makes each shard, and the beginning of each, a varied sample. It does not depend on the other cases.
	hash := func(c brokenCase) uint32 { return crc32.ChecksumIEEE([]byte(c.String())) }
	slices.SortFunc(r.cases, func(a, b brokenCase) int { return cmp.Compare(hash(a), hash(b)) })
	outcomes := r.results.read(t)
	for _, outcome := range []string{"", failed} {
		for _, c := range r.cases {
			if int(hash(c))%r.shards == r.shard-1 && outcomes[c.String()] == outcome {
				r.todo = append(r.todo, c)
			}
		}
	}
	t.Logf("trying %d of %d cases", len(r.todo), len(r.cases))
}

// tryOnOneCluster tries cases until one leaves damage. No switchover is needed: a case breaks the host that has its role.
func (r *brokenRun) tryOnOneCluster(t *testing.T) (isDamaged bool) {
	n := machine.NewNet(t)
	cs := &clusterSuite{net: n, n1: n.Boot(t, "n1"), n2: n.Boot(t, "n2"), witness: n.Boot(t, "witness")}
	cs.initFlags = []string{"--profile", "steady"} // other shards keep the machine busy
	cs.ensureSettled(t)
	if r.cases == nil {
		r.plan(t, cs.brokenCases(t))
	}
	fixture := cs.loadFixture(timeoutContext(t, 10*time.Minute), t)
	fixture.CommitPrepared(t) // status would report it as forgotten
	for hasPooler := false; len(r.todo) > 0; {
		trial := newBrokenTrial(t, cs, r.todo[0], promisedTime)
		r.todo = r.todo[1:]
		if trial.item == pgbouncer.AuthUser && !hasPooler { // the role exists only with the pooler, which then stays on
			mustRun(t.Context(), t, cs.n1, "pgha", "config", "set", "--yes", "pooler=transaction")
			hasPooler = true
		}
		result := trial.run(t.Context())
		r.results.write(t, result, trial.transcript.String())
		if result.outcome == failed {
			t.Errorf("%s\n%s", result, trial.transcript.String())
		} else {
			t.Log(result)
		}
		if trial.leftDamage {
			t.Errorf("%s has left the cluster damaged", result.name)
			return true
		}
		for _, host := range []string{"n1", "n2"} {
			fixture.Check(t, safety.LostCommits, host, "--node", host)
		}
	}
	return false
}

// resultDir has a line for each attempt in results.tsv, and the transcript of each case's last attempt.
type resultDir string

func (d resultDir) table() string { return filepath.Join(string(d), "results.tsv") }

func (d resultDir) write(t *testing.T, result brokenResult, transcript string) {
	name := strings.ReplaceAll(result.name, "/", "_") + ".txt"
	clustertest.Must(t, os.WriteFile(filepath.Join(string(d), name), []byte(transcript), 0o644))
	table, err := os.OpenFile(d.table(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	clustertest.Must(t, err)
	_, err = fmt.Fprintln(table, result)
	clustertest.Must(t, errors.Join(err, table.Close()))
}

// read returns the last outcome of each case.
func (d resultDir) read(t *testing.T) map[string]string {
	text, err := os.ReadFile(d.table())
	if !errors.Is(err, fs.ErrNotExist) {
		clustertest.Must(t, err)
	}
	outcomes := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Split(line, "\t"); len(fields) > 1 {
			outcomes[fields[0]] = fields[1]
		}
	}
	return outcomes
}

// countOutcomes returns a table with a row for each kind and role.
func countOutcomes(cases []brokenCase, outcomes map[string]string) string {
	const notRun = "not run"
	counts := map[string]map[string]int{}
	for _, c := range cases {
		for _, row := range []string{c.kind + "\t" + c.role, "all\t"} {
			if counts[row] == nil {
				counts[row] = map[string]int{}
			}
			counts[row][cmp.Or(outcomes[c.String()], notRun)]++
		}
	}
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	columns := []string{healed, repaired, harmless, failed, absent, notRun}
	fmt.Fprintln(table, "kind\thost\t"+strings.Join(columns, "\t"))
	for _, row := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprint(table, row)
		for _, outcome := range columns {
			fmt.Fprintf(table, "\t%d", counts[row][outcome])
		}
		fmt.Fprintln(table)
	}
	_ = table.Flush() // a strings.Builder accepts everything
	return text.String()
}
