//go:build full

package bootstrap

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"pgha/api"
	"pgha/tests/kit/testbed"
)

// clusterFile is the path of the cluster definition for pgha up.
const clusterFile = "/etc/pgha/cluster.yml"

var upHosts = []string{"n1", "n2", "witness"}

// installClusterFile writes the cluster definition and the secrets for the host's role.
func (e testEnv) installClusterFile(host string) {
	e.t.Helper()
	var b strings.Builder
	b.WriteString("nodes:\r\n") // CRLF, as some editors write
	for _, n := range upHosts {
		fmt.Fprintf(&b, "  - {name: %s, address: %s, role: %s}\r\n",
			n, e.bed.Addr(n), map[bool]string{true: "witness", false: "data"}[n == "witness"])
	}
	fmt.Fprintf(&b, "settings: {clients: [%s], drain: 7s}\r\n", e.bed.Lab.Subnet())
	e.must(os.MkdirAll(e.bed.Host(host).Path("/etc/pgha"), 0o755))
	e.writeFile(host, clusterFile, b.String())
	e.writeFile(host, "/etc/pgha/witness.secret", "the secret of witnesses: 0123456789abcdef\n")
	if host != "witness" {
		e.writeFile(host, "/etc/pgha/join.secret", "the secret of data nodes: 0123456789abcdef\n")
	}
}

func (e testEnv) writeFile(host, path, text string) {
	e.t.Helper()
	e.must(os.WriteFile(e.bed.Host(host).Path(path), []byte(text), 0o600))
}

// checkConcurrentUp creates a cluster by running pgha up on three fresh hosts at once.
func (e testEnv) checkConcurrentUp() {
	e.t.Helper()
	e.addHosts(upHosts...)
	ctx := e.waitCtx()
	var wg sync.WaitGroup
	got, errs := make([]testbed.UpResult, len(upHosts)), make([]error, len(upHosts))
	for i, host := range upHosts {
		e.installClusterFile(host)
		wg.Go(func() { got[i], errs[i] = e.bed.Up(ctx, host, clusterFile) })
	}
	wg.Wait()
	e.must(errors.Join(errs...))
	e.awaitHealthy("n1")
	for i, host := range upHosts {
		if got[i].Node != host || !got[i].Changed || got[i].ClusterID != got[0].ClusterID {
			e.t.Errorf("%s: %+v, n1: %+v", host, got[i], got[0])
		}
		entries, err := os.ReadDir(e.bed.Host(host).Path("/etc/pgha"))
		if e.must(err); strings.Contains(fmt.Sprint(entries), ".secret") {
			e.t.Errorf("%s still has its secrets: %v", host, entries)
		}
		// A second run must change nothing.
		var rerun testbed.UpResult
		e.decodeJSON(e.mustRun(host, "up", "--no-service", "--yes", "--json"), &rerun)
		if rerun.Changed || rerun.ClusterID != got[0].ClusterID {
			e.t.Errorf("%s, again: %+v", host, rerun)
		}
	}
	if drain := e.mustRun("n2", "config", "get", "drain"); strings.TrimSpace(drain) != "7s" {
		e.t.Errorf("drain is %s", drain)
	}
	if out := e.mustRun("n1", "token", "list", "--json"); strings.Contains(out, `"valid"`) {
		e.t.Errorf("a secret still lets hosts in: %s", out)
	}
}

// checkUpAfterDiskLoss wipes the first host. pgha up must refuse, although the file alone would make it bootstrap a second cluster.
func (e testEnv) checkUpAfterDiskLoss() {
	e.t.Helper()
	e.must(e.bed.PowerOff("n1"))
	e.must(e.bed.Host("n1").PowerOn(e.waitCtx()))
	e.mustRun("n1", "reset", "--yes", "--force") // the cluster is not notified
	e.installClusterFile("n1")
	e.mustFail("n1", []string{"the host was rebuilt", "On n2: pgha member replace n1"}, "up", "--no-service", "--yes", "--wait", "1m")
}

func (e testEnv) checkUpAfterEdit() {
	e.t.Helper()
	file, err := os.ReadFile(e.bed.Host("n1").Path(clusterFile))
	e.must(err)
	upArgs := []string{"up", "--no-service", "--json"}
	e.writeFile("n1", clusterFile, strings.Replace(string(file), "drain: 7s", "drain: 8s", 1))
	if plan := e.mustRun("n1", "up", "--no-service", "--dry-run"); !strings.Contains(plan, "drain: 7s -> 8s") {
		e.t.Errorf("a dry run says %s", plan)
	}
	if s := e.run("n1", upArgs...); s.code != 1 || !strings.Contains(s.stderr, "drain: 7s -> 8s") || !strings.Contains(s.stderr, "--yes") {
		e.t.Errorf("without --yes: exit status %d, %s", s.code, s.stderr)
	}
	var r struct {
		testbed.UpResult
		Settings *api.SettingsResult
	}
	e.decodeJSON(e.mustRun("n1", append(upArgs, "--yes")...), &r)
	if !r.Changed || r.Settings == nil || len(r.Settings.Diff) != 1 {
		e.t.Errorf("with --yes: %+v", r)
	}
	for text, code := range map[string]int{"cluster: other\n" + string(file): 3,
		strings.Replace(string(file), e.bed.Addr("n1"), "10.99.99.99", 1): 2, "node: []\n": 2} {
		e.writeFile("n1", clusterFile, text)
		if s := e.run("n1", append(upArgs, "--yes")...); s.code != code || !strings.Contains(s.stdout, `"error"`) {
			e.t.Errorf("exit status %d, want %d: %s %s", s.code, code, s.stdout, s.stderr)
		}
	}
}

// TestUp creates a cluster from a definition file, then reruns pgha up unchanged, after an edit, and after the loss of the first
// host's disk.
func TestUp(t *testing.T) {
	e := testEnv{t, newBed(t)}
	e.checkConcurrentUp()
	e.checkUpAfterEdit()
	e.checkUpAfterDiskLoss()
}
