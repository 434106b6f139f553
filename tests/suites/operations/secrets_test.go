//go:build full

package operations

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestSecretRotation rotates all secrets under load. No process may restart and no open session may be closed.
func TestSecretRotation(t *testing.T) {
	r := sharedRig(t)
	r.Step(t, "roles changed by hand are put right", func(t *testing.T, _ *testbed.Writer) {
		before := r.AwaitHealthy(t)
		r.checkRolesRepaired(t, before.Leader)
		r.checkSamePrimary(t, before)
	})

	var before api.Status
	var held *heldSessions
	r.Setup(t, func(t *testing.T) {
		before = r.AwaitHealthy(t)
		held = r.holdSessions(t)
	})
	checkUndisturbed := func(t *testing.T, w *testbed.Writer) {
		t.Helper()
		held.check(t)
		r.RequireNoClientErrors(t, w)
		r.checkSamePrimary(t, before)
	}
	r.Step(t, "certificates are listed and renewed", func(t *testing.T, w *testbed.Writer) {
		r.checkCertRenewal(t, before.Leader)
		checkUndisturbed(t, w)
	})
	r.Step(t, "the CA is replaced", func(t *testing.T, w *testbed.Writer) {
		r.checkCARotation(t, before.Leader, held)
		checkUndisturbed(t, w)
	})
	r.Step(t, "passwords are rotated while a node is off", func(t *testing.T, _ *testbed.Writer) {
		replica := clustertest.OtherDataNode(before.Leader)
		held.forgetHost(replica)
		r.checkPasswordRotation(t, before.Leader, replica)
		held.check(t)
	})
}

// checkSamePrimary fails if the primary or its gate epoch has changed.
func (r *testRig) checkSamePrimary(t *testing.T, before api.Status) {
	t.Helper()
	if current := r.AwaitHealthy(t); current.Gate.Epoch != before.Gate.Epoch || current.Leader != before.Leader {
		t.Errorf("the primary was %s in epoch %d and is %s in epoch %d",
			before.Leader, before.Gate.Epoch, current.Leader, current.Gate.Epoch)
	}
}

// heldSessions tracks the sessions and processes that must survive every rotation.
type heldSessions struct {
	r        *testRig
	sessions map[string]*pgx.Conn // by host and port
	backends map[string]int
	pids     map[string][]int // of PostgreSQL and HAProxy, by host
}

// holdSessions opens sessions to both nodes, through HAProxy and directly.
func (r *testRig) holdSessions(t *testing.T) *heldSessions {
	t.Helper()
	h := &heldSessions{r: r, sessions: map[string]*pgx.Conn{}, backends: map[string]int{}, pids: map[string][]int{}}
	for _, host := range []string{"n1", "n2"} {
		r.ReplicaSession(t, host) // in a new cluster, HAProxy may not have noticed the replica yet
		h.pids[host] = r.serverPIDs(t, host)
		for _, port := range []uint16{5432, 5433, 5442} {
			key := fmt.Sprintf("%s:%d", host, port)
			h.sessions[key] = r.openSession(t, host, port)
			h.backends[key] = backendPID(t, h.sessions[key], key)
		}
	}
	return h
}

// openSession connects as the application. HAProxy is dialed from the client network, and PostgreSQL itself from the other data
// node, which the firewall admits.
func (r *testRig) openSession(t *testing.T, host string, port uint16) *pgx.Conn {
	t.Helper()
	p, err := r.CA(host)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := r.connect(t, host, port, p)
	if err != nil {
		t.Fatalf("connect to %s:%d: %v", host, port, err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // its host may be off by then
	return conn
}

func (r *testRig) connect(t *testing.T, host string, port uint16, p *x509.CertPool) (*pgx.Conn, error) {
	t.Helper()
	var from testbed.Dialer = r.Lab
	if port == 5442 {
		from = r.Host(clustertest.OtherDataNode(host))
	}
	cfg, err := testbed.AppConfig(from, p, r.Addr(host), port)
	if err != nil {
		t.Fatal(err)
	}
	return pgx.ConnectConfig(timeoutCtx(t, waitTimeout), cfg)
}

func backendPID(t *testing.T, c *pgx.Conn, key string) (pid int) {
	t.Helper()
	if err := c.QueryRow(timeoutCtx(t, waitTimeout), "SELECT pg_backend_pid()").Scan(&pid); err != nil {
		t.Errorf("the session to %s does not answer: %v", key, err)
	}
	return pid
}

// check verifies that every session still has its backend and that no process has restarted.
func (h *heldSessions) check(t *testing.T) {
	t.Helper()
	for key, c := range h.sessions {
		if got := backendPID(t, c, key); got != h.backends[key] {
			t.Errorf("the session to %s is with backend %d, it was %d", key, got, h.backends[key])
		}
	}
	for host, previous := range h.pids {
		if current := h.r.serverPIDs(t, host); !slices.Equal(previous, current) {
			t.Errorf("PostgreSQL and HAProxy on %s were %v and are %v", host, previous, current)
		}
	}
}

// forgetHost stops tracking the sessions and processes of a host that is about to be powered off.
func (h *heldSessions) forgetHost(host string) {
	delete(h.pids, host)
	for key := range h.sessions {
		// The other node's read-only port may route to this host, and the direct session to the other node originates here.
		if strings.HasPrefix(key, host+":") || strings.HasSuffix(key, ":5433") || strings.HasSuffix(key, ":5442") {
			delete(h.sessions, key)
		}
	}
}

// serverPIDs returns the PIDs of the postmaster and the HAProxy master.
func (r *testRig) serverPIDs(t *testing.T, host string) []int {
	t.Helper()
	files, err := filepath.Glob(r.Host(host).Path("/var/lib/pgha/postgres/*/data/postmaster.pid"))
	if err != nil || len(files) != 1 {
		t.Fatalf("find the postmaster's pid file on %s: %v, %v", host, files, err)
	}
	text, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	postmaster, err := strconv.Atoi(line)
	if err != nil {
		t.Fatalf("read %s: %v", files[0], err)
	}
	procs, err := r.Host(host).Processes()
	if err != nil {
		t.Fatal(err)
	}
	proxies := map[int]bool{}
	for _, p := range procs {
		if p.Comm == "haproxy" {
			proxies[p.PID] = true
		}
	}
	for _, p := range procs {
		if p.Comm == "haproxy" && !proxies[p.PPID] {
			return []int{postmaster, p.NSPID}
		}
	}
	t.Fatalf("no HAProxy runs on %s", host)
	return nil
}

// checkRolesRepaired alters pgha's own database roles and waits for the daemon to repair them.
func (r *testRig) checkRolesRepaired(t *testing.T, leader string) {
	for _, sql := range []string{
		"ALTER ROLE replicator NOREPLICATION PASSWORD 'x'",
		"ALTER ROLE rewinder NOLOGIN CREATEDB",
		"REVOKE EXECUTE ON FUNCTION pg_read_binary_file(text) FROM rewinder",
	} {
		r.MustRun(t, leader, "psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-c", sql)
	}
	// The daemon may check between two of the statements, and then not again for 30 s.
	err := testbed.Until(timeoutCtx(t, waitTimeout), "the roles to be put right", func() error {
		out, err := r.Pgha(t.Context(), leader, "psql", "-X", "-A", "-t", "-c",
			"SELECT rolname, rolcanlogin, rolreplication, rolcreatedb, rolpassword IS NULL, rolsuper OR has_function_privilege(oid, 'pg_read_binary_file(text)', 'EXECUTE')"+
				" FROM pg_authid WHERE rolname IN ('replicator', 'rewinder') ORDER BY 1")
		if err == nil && strings.TrimSpace(out) != "replicator|t|t|f|t|f\nrewinder|t|t|f|t|t" {
			err = fmt.Errorf("they are %s", out)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	for _, word := range []string{"replicator has a password", "replicator may not replicate", "rewinder may not log in",
		"rewinder has unnecessary privileges", "rewinder may not call pg_catalog.pg_read_binary_file(text)"} {
		r.awaitEventText(t, "witness", word)
	}
}

func (r *testRig) awaitEventText(t *testing.T, host, words string) {
	t.Helper()
	err := testbed.Until(timeoutCtx(t, waitTimeout), "an event on "+host, func() error {
		out, err := r.Pgha(t.Context(), host, "events", "-n", "0")
		if err == nil && !strings.Contains(out, words) {
			err = fmt.Errorf("none says %q: %s", words, out)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// listCerts returns the certificates of all nodes as listed by host. It retries if a busy node times out.
func (r *testRig) listCerts(t *testing.T, host string) map[string]api.CertsReport {
	t.Helper()
	out := map[string]api.CertsReport{}
	err := testbed.Until(timeoutCtx(t, waitTimeout), "the certificates of all nodes", func() error {
		var all []api.CertsReport
		if err := json.Unmarshal([]byte(r.MustRun(t, host, "cert", "list", "--json")), &all); err != nil {
			return testbed.Permanent(err)
		}
		for _, n := range all {
			if !n.Reachable {
				return fmt.Errorf("%s lists none of %s", host, n.Node)
			}
			out[n.Node] = n
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(out) != 3 || len(out["n1"].Certs) != 5 || len(out["n2"].Certs) != 5 || len(out["witness"].Certs) != 1 {
		t.Errorf("%s lists %+v", host, out)
	}
	return out
}

func serialsByRole(n api.CertsReport) map[pki.Role]string {
	out := map[pki.Role]string{}
	for _, c := range n.Certs {
		out[c.Role] = c.Serial
	}
	return out
}

func (r *testRig) checkCertRenewal(t *testing.T, leader string) {
	before := r.listCerts(t, leader)
	r.MustFail(t, leader, []string{"cert", "renew", "n9"}, "n9", "n1, n2, witness")
	r.MustFail(t, "witness", []string{"cert", "renew", "--all"}, "n1")
	r.MustRun(t, leader, "cert", "renew", "witness")
	afterWitness := r.listCerts(t, leader)
	r.MustRun(t, leader, "cert", "renew", "--all")
	afterAll := r.listCerts(t, "witness")
	for _, host := range []string{"n1", "n2", "witness"} {
		for role, previous := range serialsByRole(before[host]) {
			if current := serialsByRole(afterWitness[host])[role]; (current != previous) != (host == "witness") {
				t.Errorf("renewing the witness alone: certificate %s of %s was %s, is %s", role, host, previous, current)
			}
			if current := serialsByRole(afterAll[host])[role]; current == serialsByRole(afterWitness[host])[role] {
				t.Errorf("certificate %s of %s was not renewed with all", role, host)
			}
		}
	}
}

// checkCARotation runs all phases of a CA rotation, starting with the witness powered off and including one rollback.
func (r *testRig) checkCARotation(t *testing.T, leader string, held *heldSessions) {
	old, err := r.CA(leader)
	if err != nil {
		t.Fatal(err)
	}
	r.checkTrust(t, "before", old, true)
	r.MustFail(t, leader, []string{"rotate", "ca", "--sign", "--yes"}, "begin one with pgha rotate ca")
	r.MustFail(t, "witness", []string{"rotate", "ca"}, "n1", "n2")

	if err := r.PowerOff("witness"); err != nil {
		t.Fatal(err)
	}
	// The witness was the etcd leader. The rotation cannot start until another is elected.
	r.AwaitStatus(t, leader, "another to lead etcd", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.EtcdLeader && m.Name != "witness" })
	})
	r.MustFail(t, leader, []string{"rotate", "ca", "--timeout", "15s"}, "witness does not answer", "pgha rotate ca resumes waiting")
	r.MustFail(t, leader, []string{"rotate", "ca", "--sign", "--yes"}, "confirmed the step before (", "witness)")
	if err := r.PowerOn(t.Context(), "witness"); err != nil {
		t.Fatal(err)
	}
	r.MustRun(t, leader, "rotate", "ca")
	bothCAs := r.trustedCAs(t, leader, 2)
	r.checkTrust(t, "both trusted, the file of the former", old, true)
	r.checkTrust(t, "both trusted, the file of both", newCertPool(bothCAs), true)
	held.check(t)
	r.AwaitStatus(t, "witness", "a reminder in status, and no harm", func(s api.Status) bool {
		return s.Health == api.Healthy && strings.Contains(strings.Join(s.ToDo, " "), "--sign")
	})
	r.MustFail(t, leader, []string{"rotate", "ca", "--finish", "--yes"}, "does not sign yet")

	next := newCertPool(splitPEM(t, bothCAs)[1:])
	r.MustRun(t, leader, "rotate", "ca", "--sign", "--yes")
	r.checkTrust(t, "the next signs, the file of the former", old, false)
	r.checkTrust(t, "the next signs, the file of both", newCertPool(bothCAs), true)
	r.checkTrust(t, "the next signs, its own file", next, true)
	held.check(t)
	r.MustRun(t, clustertest.OtherDataNode(leader), "rotate", "ca", "--back", "--yes")
	r.checkTrust(t, "back, the file of the former", old, true)
	r.MustRun(t, clustertest.OtherDataNode(leader), "rotate", "ca", "--sign", "--yes")

	r.checkCommandsDuring(t, clustertest.OtherDataNode(leader), func() { r.MustRun(t, leader, "rotate", "ca", "--finish", "--yes") })
	last := r.trustedCAs(t, leader, 1)
	r.checkTrust(t, "the end, the file of the former", old, false)
	r.checkTrust(t, "the end, the new file", newCertPool(last), true)
	for host, n := range r.listCerts(t, "witness") {
		for _, c := range n.Certs {
			if want, err := pki.Fingerprint(last[0]); err != nil || c.Issuer != want ||
				len(n.Trusted) != 1 || n.Trusted[0].Fingerprint != want {
				t.Errorf("%s: certificate %s is of %s and it trusts %v, want %s (%v)", host, c.Role, c.Issuer, n.Trusted, want, err)
			}
		}
	}
	r.MustFail(t, leader, []string{"rotate", "ca", "--back", "--yes"}, "nothing to go back from")
	// New sessions and tokens must work with the new CA.
	r.MustRun(t, leader, "psql", "-X", "-c", "SELECT 1")
	r.MustRun(t, leader, "token", "create")
	// Replication must be able to reconnect.
	r.MustRun(t, leader, "psql", "-X", "-c", "SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
}

// checkCommandsDuring repeats a command that needs etcd on host, while a step of a CA rotation restarts each etcd member.
func (r *testRig) checkCommandsDuring(t *testing.T, host string, step func()) {
	ctx := clustertest.Within(t, clustertest.Timeout)
	stepCtx, endStep := context.WithCancel(ctx)
	var commands sync.WaitGroup
	defer commands.Wait()
	defer endStep()
	commands.Go(func() {
		for stepCtx.Err() == nil {
			if _, err := r.Pgha(ctx, host, "token", "list"); err != nil {
				t.Errorf("pgha token list on %s: %v", host, err)
			}
		}
	})
	step()
}

// trustedCAs returns the certificates printed by pgha cert ca, and checks their number.
func (r *testRig) trustedCAs(t *testing.T, host string, want int) [][]byte {
	t.Helper()
	out := splitPEM(t, [][]byte{[]byte(r.MustRun(t, host, "cert", "ca"))})
	if len(out) != want {
		t.Fatalf("pgha cert ca on %s prints %d certificates, want %d", host, len(out), want)
	}
	return out
}

func splitPEM(t *testing.T, parts [][]byte) [][]byte {
	t.Helper()
	out, err := pki.SplitTrustFile(bytes.Join(parts, []byte("\n")))
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func newCertPool(certs [][]byte) *x509.CertPool {
	p := x509.NewCertPool()
	for _, c := range certs {
		p.AppendCertsFromPEM(c)
	}
	return p
}

// checkTrust checks whether a client that trusts p can connect to both nodes, through HAProxy and directly.
func (r *testRig) checkTrust(t *testing.T, phase string, p *x509.CertPool, want bool) {
	t.Helper()
	for _, host := range []string{"n1", "n2"} {
		for _, port := range []uint16{5432, 5442} {
			conn, err := r.connect(t, host, port, p)
			if err == nil {
				_ = conn.Close(context.Background())
			}
			if (err == nil) != want || err != nil && !strings.Contains(err.Error(), "certificate signed by unknown authority") {
				t.Errorf("%s: a client at %s:%d gets %v", phase, host, port, err)
			}
		}
	}
}

// checkPasswordRotation rotates the passwords while a node is powered off.
func (r *testRig) checkPasswordRotation(t *testing.T, leader, offlineHost string) {
	before := r.readSecrets(t, leader)
	if err := r.PowerOff(offlineHost); err != nil {
		t.Fatal(err)
	}
	r.MustRun(t, leader, "rotate", "passwords", "--json")
	current := r.readSecrets(t, leader)
	if current.PatroniREST == before.PatroniREST || current.StatsPage == before.StatsPage ||
		current.FormerPasswords()[0] != before.PatroniREST {
		t.Error("the passwords were not rotated, or the former one is not known any more while a node is off")
	}
	r.checkPasswordsApplied(t, leader, current)
	if err := r.PowerOn(t.Context(), offlineHost); err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{offlineHost, leader} {
		err := testbed.Until(timeoutCtx(t, waitTimeout), "the former passwords to be forgotten on "+host, func() error {
			if n := len(r.readSecrets(t, host).FormerPasswords()); n > 0 {
				return fmt.Errorf("%d are still known", n)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if afterBoot := r.readSecrets(t, offlineHost); afterBoot.PatroniREST != current.PatroniREST ||
		afterBoot.StatsPage != current.StatsPage {
		t.Errorf("%s came back with other passwords", offlineHost)
	}
	r.checkPasswordsApplied(t, offlineHost, current)
	r.awaitEventText(t, "witness", "the old passwords are deleted")
}

// checkPasswordsApplied checks that Patroni and the stats page are configured with the passwords in s.
func (r *testRig) checkPasswordsApplied(t *testing.T, host string, s cluster.Secrets) {
	t.Helper()
	yml, err := os.ReadFile(r.Host(host).Path("/var/lib/pgha/patroni/patroni.yml"))
	if err != nil || !bytes.Contains(yml, []byte(s.PatroniREST)) {
		t.Errorf("Patroni on %s is not configured with the new password (%v)", host, err)
	}
	page, err := os.ReadFile(r.Host(host).Path("/var/lib/pgha/stats-password"))
	if err != nil || string(bytes.TrimSpace(page)) != s.StatsPage {
		t.Errorf("the status page of %s does not have the new password (%v)", host, err)
	}
}

// readSecrets decrypts the passwords stored on host.
func (r *testRig) readSecrets(t *testing.T, host string) cluster.Secrets {
	t.Helper()
	read := func(path string) []byte {
		data, err := os.ReadFile(r.Host(host).Path(path))
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	raw, err := base64.StdEncoding.DecodeString(string(bytes.TrimSpace(read("/var/lib/pgha/pki/sealing.key"))))
	if err != nil {
		t.Fatal(err)
	}
	key, err := cluster.SealingKeyFrom(raw)
	if err != nil {
		t.Fatal(err)
	}
	id, err := pki.ClusterIDOf(read("/var/lib/pgha/pki/ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	s, err := cluster.DecryptSecrets(key, id, read("/var/lib/pgha/secrets.sealed"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}
