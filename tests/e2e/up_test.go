//go:build full

package e2e

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"pgha/api"
	"pgha/internal/lab/testbed"
)

// upFile is where the hosts have the file that makes them a cluster.
const upFile = "/etc/pgha/cluster.yml"

var upHosts = []string{"n1", "n2", "witness"}

// giveFile gives a host the file, and the secrets that are for it.
func (e edge) giveFile(host string) {
	e.t.Helper()
	var b strings.Builder
	b.WriteString("nodes:\r\n") // as somebody's editor has saved it
	for _, n := range upHosts {
		fmt.Fprintf(&b, "  - {name: %s, address: %s, role: %s}\r\n", n, e.bed.Addr(n), map[bool]string{true: "witness", false: "data"}[n == "witness"])
	}
	fmt.Fprintf(&b, "settings: {clients: [%s], drain: 7s}\r\n", e.bed.Lab.Subnet())
	e.must(os.MkdirAll(e.bed.Host(host).Path("/etc/pgha"), 0o755))
	e.give(host, upFile, b.String())
	e.give(host, "/etc/pgha/witness.secret", "the secret of witnesses: 0123456789abcdef\n")
	if host != "witness" {
		e.give(host, "/etc/pgha/join.secret", "the secret of data nodes: 0123456789abcdef\n")
	}
}

func (e edge) give(host, path, text string) {
	e.t.Helper()
	e.must(os.WriteFile(e.bed.Host(host).Path(path), []byte(text), 0o600))
}

// upTogether makes three blank hosts a cluster, by the same command at the same time.
func (e edge) upTogether() {
	e.t.Helper()
	e.hosts(upHosts...)
	ctx := e.long()
	var all sync.WaitGroup
	got, errs := make([]testbed.UpResult, len(upHosts)), make([]error, len(upHosts))
	for i, host := range upHosts {
		e.giveFile(host)
		all.Go(func() { got[i], errs[i] = e.bed.Up(ctx, host, upFile) })
	}
	all.Wait()
	e.must(errors.Join(errs...))
	e.healthy("n1")
	for i, host := range upHosts {
		if got[i].Node != host || !got[i].Changed || got[i].ClusterID != got[0].ClusterID {
			e.t.Errorf("%s: %+v, n1: %+v", host, got[i], got[0])
		}
		left, err := os.ReadDir(e.bed.Host(host).Path("/etc/pgha"))
		if e.must(err); strings.Contains(fmt.Sprint(left), ".secret") {
			e.t.Errorf("%s still has its secrets: %v", host, left)
		}
		// Again, nothing is to do.
		var again testbed.UpResult
		e.json(e.done(host, "up", "--no-service", "--yes", "--json"), &again)
		if again.Changed || again.ClusterID != got[0].ClusterID {
			e.t.Errorf("%s, again: %+v", host, again)
		}
	}
	if drain := e.done("n2", "config", "get", "drain"); strings.TrimSpace(drain) != "7s" {
		e.t.Errorf("drain is %s", drain)
	}
	if out := e.done("n1", "token", "list", "--json"); strings.Contains(out, `"valid"`) {
		e.t.Errorf("a secret still lets hosts in: %s", out)
	}
}

// upMadeAnew loses all that the first host has on its disk: by the file alone it would begin
// another cluster.
func (e edge) upMadeAnew() {
	e.t.Helper()
	e.must(e.bed.PowerOff("n1"))
	e.must(e.bed.Host("n1").PowerOn(e.long()))
	e.done("n1", "reset", "--yes", "--force") // nobody is told
	e.giveFile("n1")
	e.refused("n1", []string{"made again", "On n2: pgha member replace n1"}, "up", "--no-service", "--yes", "--wait", "1m")
}

// upEdited changes the file, and runs the same command again.
func (e edge) upEdited() {
	e.t.Helper()
	file, err := os.ReadFile(e.bed.Host("n1").Path(upFile))
	e.must(err)
	again := []string{"up", "--no-service", "--json"}
	e.give("n1", upFile, strings.Replace(string(file), "drain: 7s", "drain: 8s", 1))
	if plan := e.done("n1", "up", "--no-service", "--dry-run"); !strings.Contains(plan, "drain: 7s -> 8s") {
		e.t.Errorf("a dry run says %s", plan)
	}
	if s := e.tell("n1", again...); s.code != 1 || !strings.Contains(s.err, "drain: 7s -> 8s") || !strings.Contains(s.err, "--yes") {
		e.t.Errorf("without --yes: exit status %d, %s", s.code, s.err)
	}
	var r struct {
		testbed.UpResult
		Settings *api.SettingsResult
	}
	e.json(e.done("n1", append(again, "--yes")...), &r)
	if !r.Changed || r.Settings == nil || len(r.Settings.Diff) != 1 {
		e.t.Errorf("with --yes: %+v", r)
	}
	for text, code := range map[string]int{"cluster: other\n" + string(file): 3, strings.Replace(string(file), e.bed.Addr("n1"), "10.99.99.99", 1): 2, "node: []\n": 2} {
		e.give("n1", upFile, text)
		if s := e.tell("n1", append(again, "--yes")...); s.code != code || !strings.Contains(s.out, `"error"`) {
			e.t.Errorf("exit status %d, want %d: %s %s", s.code, code, s.out, s.err)
		}
	}
}

// TestUp makes a cluster of blank hosts by one file, runs the command again, edits the file,
// and loses the first host's disk.
func TestUp(t *testing.T) {
	e := edge{t, newBed(t)}
	e.upTogether()
	e.upEdited()
	e.upMadeAnew()
}
