//go:build full

package bootstrap

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// waitTimeout limits one wait. It allows for a machine that is busy with other clusters.
const waitTimeout = 4 * time.Minute

// fastPollInterval is short enough to observe states that last only half a second.
const fastPollInterval = 10 * time.Millisecond

// testEnv binds a test to its testbed. Its helpers fail the test on error.
type testEnv struct {
	t   *testing.T
	bed *testbed.Bed
}

func (e testEnv) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

// waitCtx returns a context that expires after waitTimeout.
func (e testEnv) waitCtx() context.Context { return timeoutCtx(e.t, waitTimeout) }

func (e testEnv) until(desc string, f func() error) {
	e.t.Helper()
	e.must(testbed.Until(e.waitCtx(), desc, f))
}

func (e testEnv) addHosts(names ...string) {
	e.t.Helper()
	e.must(e.bed.AddHosts(e.waitCtx(), names...))
}

func (e testEnv) initCluster(host string, args ...string) testbed.InitResult {
	e.t.Helper()
	r, err := e.bed.Init(e.waitCtx(), host, args...)
	e.must(err)
	return r
}

func (e testEnv) join(host, token string, args ...string) api.Status {
	e.t.Helper()
	s, err := e.bed.Join(e.waitCtx(), host, token, args...)
	e.must(err)
	return s
}

func (e testEnv) awaitHealthy(host string) api.Status {
	e.t.Helper()
	s, err := e.bed.WaitHealthy(e.waitCtx(), host)
	e.must(err)
	return s
}

func (e testEnv) awaitStatus(host, desc string, ok func(api.Status) bool) api.Status {
	e.t.Helper()
	s, err := e.bed.WaitStatus(e.waitCtx(), host, desc, ok)
	e.must(err)
	return s
}

type commandResult struct {
	stdout, stderr string
	code           int
}

// run runs pgha on a host and accepts any exit code.
func (e testEnv) run(host string, args ...string) commandResult {
	e.t.Helper()
	cmd := e.bed.Host(host).Command(e.waitCtx(), bin, args...)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		e.t.Fatalf("run pgha %v on %s: %v", args, host, err)
	}
	return commandResult{stdout: out.String(), stderr: stderr.String(), code: cmd.ProcessState.ExitCode()}
}

// awaitStatusOutput waits until pgha status exits with code and prints all of want. It retries because status reports a busy
// member as unreachable.
func (e testEnv) awaitStatusOutput(host string, code int, want ...string) (out string) {
	e.t.Helper()
	e.until("pgha status on "+host, func() error {
		p := e.run(host, "status")
		if p.code != code {
			return fmt.Errorf("exit status %d, want %d: %s", p.code, code, p.stdout)
		}
		out = p.stdout
		return containsAll(p.stdout, want)
	})
	return out
}

// mustRun runs pgha on a host, requires success and returns stdout.
func (e testEnv) mustRun(host string, args ...string) string {
	e.t.Helper()
	s := e.run(host, args...)
	if s.code != 0 {
		e.t.Fatalf("pgha %v on %s: exit status %d: %s", args, host, s.code, s.stderr)
	}
	return s.stdout
}

// mustFail runs pgha on a host and requires exactly one error, containing all of want.
func (e testEnv) mustFail(host string, want []string, args ...string) {
	e.t.Helper()
	s := e.run(host, args...)
	if s.code != 1 {
		e.t.Fatalf("pgha %v on %s: exit status %d, want 1: %s %s", args, host, s.code, s.stdout, s.stderr)
	}
	if n := strings.Count("\n"+s.stderr, "\npgha: "); n != 1 {
		e.t.Errorf("pgha %v on %s: %d errors, want one: %s", args, host, n, s.stderr)
	}
	e.checkContains(s.stderr, want...)
}

func (e testEnv) checkContains(got string, want ...string) {
	e.t.Helper()
	for _, w := range want {
		if !strings.Contains(got, w) {
			e.t.Errorf("%q is not said in:\n%s", w, got)
		}
	}
}

// decodeJSON decodes text, which must hold exactly one JSON value.
func (e testEnv) decodeJSON(text string, v any) {
	e.t.Helper()
	d := json.NewDecoder(strings.NewReader(text))
	if err := d.Decode(v); err != nil {
		e.t.Fatalf("this is not JSON: %v: %q", err, text)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		e.t.Fatalf("there is more than one JSON value: %q", text)
	}
}

// query runs SQL with pgha psql and returns the trimmed output.
func (e testEnv) query(host, query string, args ...string) string {
	e.t.Helper()
	all := append([]string{"psql"}, args...)
	return strings.TrimSpace(e.mustRun(host, append(all, "-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-c", query)...))
}

func (e testEnv) createToken(host string, args ...string) string {
	e.t.Helper()
	var a api.TokenAnswer
	e.decodeJSON(e.mustRun(host, append([]string{"token", "create", "--json"}, args...)...), &a)
	if a.Token == "" {
		e.t.Fatal("pgha token create printed no token")
	}
	return a.Token
}

// startWriter starts a client that writes until the test ends.
func (e testEnv) startWriter(base int64, hosts ...string) *testbed.Writer {
	e.t.Helper()
	w, err := e.bed.StartWriter(e.t.Context(), base, hosts...)
	e.must(err)
	e.t.Cleanup(func() { w.Stop() })
	e.awaitCommit(w)
	return w
}

// awaitCommit waits until a write sent after this call is acknowledged.
func (e testEnv) awaitCommit(w *testbed.Writer) {
	e.t.Helper()
	e.must(e.bed.WaitCommit(e.waitCtx(), w))
}

// checkNoLostCommits stops w and checks that every acknowledged commit is present.
func (e testEnv) checkNoLostCommits(host string, w *testbed.Writer) []testbed.Write {
	e.t.Helper()
	writes := w.Stop()
	if len(testbed.Acked(writes)) == 0 {
		e.t.Fatal("no write was acknowledged")
	}
	lost, err := e.bed.LostCommits(e.waitCtx(), host, writes)
	e.must(err)
	if len(lost) > 0 {
		safety.LostCommits.Errorf(e.t, "%d acknowledged commits are lost: %v", len(lost), lost)
	}
	return writes
}

// checkNoFailedWrites is like checkNoLostCommits, but also rejects client errors.
func (e testEnv) checkNoFailedWrites(host string, w *testbed.Writer, during string) {
	e.t.Helper()
	w.WaitLateAttempts()
	for _, f := range testbed.Failed(e.checkNoLostCommits(host, w)) {
		e.t.Errorf("write %d failed while %s: %v", f.ID, during, f.Err)
	}
}

// findMember returns the named member, or the zero value.
func findMember(s api.Status, name string) api.MemberStatus {
	for _, m := range s.Members {
		if m.Name == name {
			return m
		}
	}
	return api.MemberStatus{}
}

// memberNames returns the space-separated member names in status order.
func memberNames(s api.Status) string {
	var out []string
	for _, m := range s.Members {
		out = append(out, m.Name)
	}
	return strings.Join(out, " ")
}

// processes returns the host's processes that run one of the named programs.
func (e testEnv) processes(host string, names ...string) []lab.Proc {
	e.t.Helper()
	procs, err := e.bed.Host(host).Processes()
	e.must(err)
	return slices.DeleteFunc(procs, func(p lab.Proc) bool {
		program := ""
		if len(p.Cmdline) > 0 {
			program = filepath.Base(p.Cmdline[0])
		}
		if slices.ContainsFunc(p.Cmdline, func(arg string) bool { return filepath.Base(arg) == "patroni.yml" }) {
			program = "patroni" // run directly or by its launcher
		}
		return !slices.Contains(names, strings.TrimSuffix(program, ":"))
	})
}

// daemons returns the host's pgha processes except the heartbeat process.
func (e testEnv) daemons(host string) []lab.Proc {
	e.t.Helper()
	return slices.DeleteFunc(e.pghaProcesses(host), func(p lab.Proc) bool { return p.Cmdline[1] == "heart" })
}

func (e testEnv) pghaProcesses(host string) []lab.Proc {
	e.t.Helper()
	procs, err := e.bed.Host(host).Processes()
	e.must(err)
	return slices.DeleteFunc(procs, func(p lab.Proc) bool { return len(p.Cmdline) < 2 || p.Cmdline[0] != bin })
}

// checkNoProcesses checks that neither pgha nor a managed process runs on host.
func (e testEnv) checkNoProcesses(host string) {
	e.t.Helper()
	leftover := append(e.processes(host, "postgres", "patroni", "haproxy"), e.pghaProcesses(host)...)
	for _, p := range leftover {
		e.t.Errorf("on %s there still runs %v", host, p.Cmdline)
	}
}

// awaitProcess waits for a possibly short-lived process that has an argument starting with argPrefix.
func (e testEnv) awaitProcess(host, name, argPrefix string) {
	e.t.Helper()
	for ctx := e.waitCtx(); ctx.Err() == nil; time.Sleep(fastPollInterval) {
		for _, p := range e.processes(host, name) {
			if slices.ContainsFunc(p.Cmdline, func(a string) bool { return strings.HasPrefix(a, argPrefix) }) {
				return
			}
		}
	}
	e.t.Fatalf("%s was not seen to run on %s", name, host)
}

func (e testEnv) postmasterPID(host string) string {
	e.t.Helper()
	data, err := os.ReadFile(e.bed.Host(host).Path(clustertest.DataDir + "/postmaster.pid"))
	e.must(err)
	pid, _, _ := strings.Cut(string(data), "\n")
	return pid
}

func (e testEnv) glob(host, pattern string) []string {
	e.t.Helper()
	found, err := filepath.Glob(e.bed.Host(host).Path(pattern))
	e.must(err)
	return found
}

func (e testEnv) nftTables(host string) string {
	e.t.Helper()
	out, err := e.bed.Host(host).Run(e.waitCtx(), "nft", "list", "tables")
	e.must(err)
	return out
}

// joinArgs returns the arguments for a pgha join in the foreground.
func (e testEnv) joinArgs(host, token string, extraArgs ...string) []string {
	args := []string{"join", "--no-service", "--yes", "--json", "--memory", testbed.Memory, "--name", host, "--address", e.bed.Addr(host)}
	return append(append(args, extraArgs...), token)
}

func (e testEnv) awaitDaemonExit(host string) {
	e.t.Helper()
	e.until("the end of pgha on "+host, func() error {
		if p := e.daemons(host); len(p) > 0 {
			return fmt.Errorf("it runs as %v", p[0].Cmdline)
		}
		return nil
	})
}
