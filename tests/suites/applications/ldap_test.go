//go:build full

package applications

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	goldap "github.com/go-ldap/ldap/v3"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/externalca"
	"pgha/tests/kit/lab"
)

const (
	bindPassword = `s3cr3t-of-"pgha", #1 @x\`
	janePassword = "jane's password"
	ldapFiles    = "/var/lib/pgha/ldap-test"
	frontAddr    = "127.0.0.9"
	ldapRefused  = "LDAP authentication failed"
	hbaRefused   = "pg_hba.conf rejects connection"
)

const slapdConf = `include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
TLSCertificateFile %[1]s/server.pem
TLSCertificateKeyFile %[1]s/server.pem
security ssf=1
database mdb
suffix "dc=test"
directory %[1]s
access to * by self write by users read by anonymous auth
`

// directory is a slapd on the clients' address, which refuses connections without TLS.
type directory struct {
	*clustertest.Cluster
	dir, addr string
	ca        externalca.Cert
	slapd     *exec.Cmd
}

func certificateFor(t *testing.T, ca externalca.Cert, addr string) []byte {
	t.Helper()
	cert := ca.Server(t, 0, func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.ParseIP(addr)} })
	return []byte(cert.PEM + cert.KeyPEM)
}

func newDirectory(t *testing.T, c *clustertest.Cluster) *directory {
	t.Helper()
	d := &directory{Cluster: c, dir: t.TempDir(), addr: lab.ClientAddr().String(), ca: externalca.Cert{}.CA(t, "company")}
	entries := "dn: dc=test\nobjectClass: domain\ndc: test\n"
	for _, e := range [][3]string{{"pgha", bindPassword, "service"}, {"jane.doe", janePassword, "dba"},
		{"boss", janePassword, "dba"}, {"guest", janePassword, "sales"}} {
		entries += fmt.Sprintf("\ndn: uid=%[1]s,dc=test\nobjectClass: inetOrgPerson\nuid: %[1]s\ncn: x\nsn: x\nuserPassword: %s\nou: %s\n",
			e[0], e[1], e[2])
	}
	clustertest.Must(t, os.WriteFile(d.dir+"/slapd.conf", fmt.Appendf(nil, slapdConf, d.dir), 0o600))
	clustertest.Must(t, os.WriteFile(d.dir+"/server.pem", certificateFor(t, d.ca, d.addr), 0o600))
	load := exec.CommandContext(t.Context(), "/usr/sbin/slapadd", "-f", d.dir+"/slapd.conf")
	load.Stdin = strings.NewReader(entries)
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("slapadd: %v: %s", err, out)
	}
	files := c.Host("n1").Path(ldapFiles)
	clustertest.Must(t, os.MkdirAll(files, 0o700))
	largeBundle := strings.Repeat(d.ca.PEM, 40<<10/len(d.ca.PEM))
	for name, text := range map[string]string{"password": bindPassword + "\n  \n", "wrong": "wrong", "ca.pem": largeBundle,
		"other.pem": externalca.Cert{}.CA(t, "other").PEM} {
		clustertest.Must(t, os.WriteFile(filepath.Join(files, name), []byte(text), 0o600))
	}
	d.start(t)
	t.Cleanup(d.stop)
	return d
}

func (d *directory) start(t *testing.T) {
	t.Helper()
	d.slapd = d.Lab.Command(t.Context(), "/usr/sbin/slapd", "-d", "stats", "-f", d.dir+"/slapd.conf",
		"-h", "ldaps://"+d.addr+" ldap://"+d.addr+" ldapi://"+strings.ReplaceAll(d.dir+"/socket", "/", "%2F"))
	log, err := os.Create(d.dir + "/log")
	clustertest.Must(t, err)
	defer func() { _ = log.Close() }()
	d.slapd.Stderr = log
	clustertest.Must(t, d.slapd.Start())
	clustertest.AwaitTrue(t, "slapd", func() bool {
		conn, err := d.Lab.Dial(t.Context(), "tcp", d.addr+":636")
		return err == nil && conn.Close() == nil
	})
}

func (d *directory) stop() {
	_ = d.slapd.Process.Kill() // it may have exited
	_ = d.slapd.Wait()
}

// turnOn returns a valid command without a server. A later flag overrides an earlier one.
func turnOn(flags ...string) []string {
	return append([]string{"user", "ldap", "on", "--base-dn", "dc=test", "--filter", "(&(uid=$username)(ou=dba))",
		"--bind-dn", "uid=pgha,dc=test", "--password-file", ldapFiles + "/password", "--ca-file", ldapFiles + "/ca.pem"}, flags...)
}

// login returns the output of psql, which has "welcome" after a successful login.
func (d *directory) login(t *testing.T, host string, port int, user, password string) string {
	t.Helper()
	url := fmt.Sprintf("postgresql://%s@%s:%d/postgres?sslmode=require", user, d.Addr(host), port)
	cmd := d.Lab.Command(clustertest.Within(t, clustertest.Timeout), "psql", url, "-wXAtc", "SELECT 'wel' || 'come'")
	cmd.Env = append(os.Environ(), "PGPASSWORD="+password)
	out, err := cmd.CombinedOutput()
	return fmt.Sprint(string(out), err)
}

func (d *directory) expect(t *testing.T, host string, port int, user, password, want string) {
	t.Helper()
	if got := d.login(t, host, port, user, password); !strings.Contains(got, want) {
		t.Errorf("login of %s on %s:%d: %s; want %q", user, host, port, got, want)
	}
}

func (d *directory) awaitJane(t *testing.T, host string, port int, want string) {
	t.Helper()
	clustertest.AwaitTrue(t, want, func() bool { return strings.Contains(d.login(t, host, port, "jane.doe", janePassword), want) })
}

func TestLDAP(t *testing.T) { onSharedCluster(t, testLDAP) }

func testLDAP(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	d := newDirectory(t, c)
	testLDAPRefusals(t, d)

	t.Log("log in over StartTLS and ldaps")
	c.MustRun(t, "n1", turnOn("--server", "ldap://"+d.addr)...)
	c.MustRun(t, "n2", "user", "ldap", "add", "--db", "app", "--read-only", "jane.doe")
	d.expect(t, "n1", 5432, "jane.doe", janePassword, "welcome")
	c.MustRun(t, "n1", turnOn("--server", "ldaps://"+d.addr)...)
	c.Query(t, "n1", `CREATE USER guest PASSWORD 'old'; CREATE USER boss SUPERUSER PASSWORD 'own' IN ROLE pgha_ldap;
		CREATE USER heir PASSWORD 'own' IN ROLE "jane.doe"; GRANT pgha_ldap TO replicator, pgha_probe`)
	c.MustFail(t, "n1", []string{"user", "ldap", "add", "guest"}, "--yes")
	c.MustFail(t, "n1", []string{"user", "ldap", "add", "boss"}, "superuser")
	c.MustFail(t, "n1", []string{"user", "passwd", "jane.doe"}, "LDAP directory")
	if out := c.MustRun(t, "n1", "user", "ldap", "add", "--dry-run", "guest"); !strings.Contains(out, "has no user guest") {
		t.Errorf("the plan does not say that the filter excludes the user: %s", out)
	}
	c.MustRun(t, "n1", "user", "ldap", "add", "--yes", "guest")
	for _, port := range []int{5432, 5433} {
		d.expect(t, "n2", port, "jane.doe", janePassword, "welcome")
		d.expect(t, "n2", port, "jane.doe", "wrong", ldapRefused)
		d.expect(t, "n2", port, "guest", janePassword, ldapRefused) // not in the group
		d.expect(t, "n2", port, "guest", "old", ldapRefused)
		d.expect(t, "n2", port, "boss", janePassword, "password authentication failed")
		d.expect(t, "n2", port, "boss", "own", "welcome")
		d.expect(t, "n2", port, "heir", "own", "welcome")
	}
	testLDAPSecret(t, d)
	testLDAPPooler(t, d)
	testLDAPLibrary(t, d, primary)

	t.Log("stop the directory")
	c.MustRun(t, "n1", turnOn("--server", "ldaps://"+d.addr)...)
	d.stop()
	d.awaitJane(t, "n1", 5432, hbaRefused)
	d.start(t)
	d.awaitJane(t, "n1", 5432, "welcome")
	testLDAPRotation(t, d)

	t.Log("fail over while the directory hangs")
	c.AwaitHealthy(t)
	clustertest.Must(t, d.slapd.Process.Signal(syscall.SIGSTOP))
	d.awaitJane(t, "n1", 5432, hbaRefused)
	c.AwaitCondition(t, replica, api.CodeLDAP, replica)
	d.expect(t, "n1", 5432, "heir", "own", "welcome")
	clustertest.Must(t, c.PowerOff(primary))
	clustertest.AwaitTrue(t, "the failover", func() bool { return strings.Contains(d.login(t, replica, 5432, "heir", "own"), "welcome") })
	clustertest.Must(t, d.slapd.Process.Signal(syscall.SIGCONT))
	d.awaitJane(t, replica, 5432, "welcome")

	t.Log("configure a node that has none of the files")
	clustertest.Must(t, os.RemoveAll(filepath.Join(c.Host(primary).Dir(), "lib/patroni/ldap")))
	clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), primary))
	c.AwaitHealthy(t)
	d.awaitJane(t, primary, 5433, "welcome")

	t.Log("turn LDAP off")
	c.MustRun(t, "n2", "user", "ldap", "off", "--yes")
	d.expect(t, "n1", 5432, "jane.doe", janePassword, hbaRefused)
	d.expect(t, "n1", 5432, "jane.doe", "stale", hbaRefused)
	c.Query(t, "n1", `DROP ROLE guest, boss, heir; DROP ROLE pgha_ldap`)
	c.MustRun(t, "n1", "user", "passwd", "jane.doe")
	c.MustRun(t, "n1", "user", "drop", "--yes", "jane.doe")
	c.AwaitHealthy(t)
}

func testLDAPRefusals(t *testing.T, d *directory) {
	for want, flags := range map[string][]string{
		"unknown authority":   {"--ca-file", ldapFiles + "/other.pem"},
		"Invalid Credentials": {"--password-file", ldapFiles + "/wrong"},
		"cannot search":       {"--base-dn", "dc=missing"},
		"no user below":       {"--filter", "(mail=$username)"},
		"cannot connect":      {"--server", "ldaps://" + frontAddr},
	} {
		d.MustFail(t, "n1", turnOn(append(flags, "--server", "ldaps://"+d.addr)...), want, "nothing was changed")
	}
	log, err := os.ReadFile(d.dir + "/log")
	clustertest.Must(t, err)
	if rejected := strings.Count(string(log), " err=49 "); rejected != 1 {
		t.Errorf("one wrong password has caused %d failed binds", rejected)
	}
	d.MustFail(t, "n1", []string{"user", "ldap", "add", "jane.doe"}, "LDAP is off")
	d.MustFail(t, "n1", []string{"config", "set", "--yes", "hba+=hostssl all all all ldap"}, "pgha help ldap")
}

// testLDAPRotation needs a log of slapd without earlier rejections.
func testLDAPRotation(t *testing.T, d *directory) {
	t.Log("change the bind password in the directory first")
	socket, err := new(net.Dialer).DialContext(t.Context(), "unix", d.dir+"/socket")
	clustertest.Must(t, err)
	conn := goldap.NewConn(socket, false)
	conn.Start()
	defer func() { _ = conn.Close() }()
	clustertest.Must(t, conn.Bind("uid=pgha,dc=test", bindPassword))
	_, err = conn.PasswordModify(goldap.NewPasswordModifyRequest("", "", "rotated"))
	clustertest.Must(t, err)
	for _, host := range []string{"n1", "n2"} {
		d.AwaitStatus(t, host, "the rejected password", func(s api.Status) bool {
			return strings.Contains(strings.Join(s.Conditions.On(host).Lines(), "\n"), "does not lock the account")
		})
	}
	// A node checks the directory in the pass in which it lists a new user.
	d.Query(t, "n1", "CREATE USER newcomer IN ROLE pgha_ldap")
	clustertest.AwaitTrue(t, "another pass", func() bool {
		_, err := d.Host("n1").Run(t.Context(), "grep", "-rq", "newcomer", "/var/lib/pgha/patroni/ldap")
		return err == nil
	})
	d.Query(t, "n1", "DROP USER newcomer")
	log, err := os.ReadFile(d.dir + "/log")
	clustertest.Must(t, err)
	if rejected := strings.Count(string(log), " err=49 "); rejected != 2 {
		t.Errorf("the directory has rejected %d binds, want one of each data node", rejected)
	}
	clustertest.Must(t, os.WriteFile(d.Host("n1").Path(ldapFiles+"/password"), []byte("rotated"), 0o600))
	d.MustRun(t, "n1", turnOn("--server", "ldaps://"+d.addr)...)
	d.awaitJane(t, "n1", 5432, "welcome")
}

func testLDAPSecret(t *testing.T, d *directory) {
	t.Log("search for the bind password")
	const part = "s3cr3t-of-"
	texts := d.SupportBundle(t, "n1")
	for _, command := range []string{"user ldap show", "user ldap show --json", "config show --all", "events", "user list"} {
		texts[command] = d.MustRun(t, "n1", strings.Fields(command)...)
	}
	for name, text := range texts {
		if strings.Contains(text, part) {
			t.Errorf("%s has the bind password", name)
		}
	}
	for _, host := range d.Lab.Hosts() {
		out, _ := host.Run(t.Context(), "sh", "-c", "grep -rlsF -D skip "+part+" /var/lib/pgha /var/log/pgha /etc/pgha; true")
		got := slices.DeleteFunc(strings.Fields(out), func(path string) bool { return strings.HasPrefix(path, ldapFiles) })
		var want []string
		if host.Name() == "n1" || host.Name() == "n2" {
			want = []string{"/var/lib/pgha/patroni/ldap/options"}
		}
		if !slices.Equal(got, want) {
			t.Errorf("on %s, the bind password is in %q; want %q", host.Name(), got, want)
		}
	}
}

func testLDAPPooler(t *testing.T, d *directory) {
	t.Log("use the pooler")
	d.MustRun(t, "n1", "config", "set", "--yes", "pooler=transaction", "direct_port=5434")
	d.Query(t, "n1", `ALTER ROLE "jane.doe" PASSWORD 'stale'`)
	d.awaitJane(t, "n1", 5432, "FATAL")
	d.expect(t, "n1", 5432, "heir", "own", "welcome")
	d.expect(t, "n1", 5432, "boss", "own", "welcome")
	d.expect(t, "n1", 5432, "jane.doe", "stale", "FATAL")
	for _, port := range []int{5433, 5434} {
		d.expect(t, "n1", port, "jane.doe", janePassword, "welcome")
		d.expect(t, "n1", port, "jane.doe", "stale", ldapRefused)
	}
	if out := d.MustRun(t, "n1", "user", "ldap", "add", "--dry-run", "other"); !strings.Contains(out, "The pooler refuses them") {
		t.Errorf("the command does not mention the pooler: %s", out)
	}
	d.MustRun(t, "n1", "config", "unset", "--yes", "pooler", "direct_port")
}

// testLDAPLibrary shows faults only to PostgreSQL's libldap, as between two of pgha's probes, and configures it to verify nothing.
func testLDAPLibrary(t *testing.T, d *directory, primary string) {
	t.Log("let PostgreSQL alone see wrong certificates and a silent server")
	other := externalca.Cert{}.CA(t, "other")
	rc := d.Host(primary).Path(d.Query(t, primary, "SHOW data_directory") + "/ldaprc") // overrides /etc/ldap/ldap.conf
	clustertest.Must(t, os.WriteFile(rc, []byte("TLS_REQCERT never\n"), 0o644))
	defer func() { _ = os.Remove(rc) }()
	good := certificateFor(t, d.ca, frontAddr)
	var forLibrary, forProbe atomic.Pointer[[]byte]
	forLibrary.Store(&good)
	config := &tls.Config{GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		const ed448 = 0x0808 // Go does not offer it
		text := *forProbe.Load()
		if slices.Contains(hello.SignatureSchemes, ed448) {
			text = *forLibrary.Load()
		}
		if text == nil {
			_, err := io.Copy(io.Discard, hello.Conn)
			return nil, errors.Join(err, io.EOF)
		}
		cert, err := tls.X509KeyPair(text, text)
		return &cert, err
	}}
	wrongName := certificateFor(t, d.ca, "127.0.0.10")
	forProbe.Store(&wrongName)
	d.serveFront(t, "n1", config)
	d.serveFront(t, "n2", config)
	d.MustFail(t, "n1", turnOn("--server", "ldaps://"+frontAddr), "not "+frontAddr)
	forProbe.Store(&good)
	d.MustRun(t, "n1", turnOn("--server", "ldaps://"+frontAddr)...)
	d.expect(t, primary, 5432, "jane.doe", janePassword, "welcome")
	for _, text := range [][]byte{certificateFor(t, other, frontAddr), wrongName, nil} {
		forLibrary.Store(&text)
		d.expect(t, primary, 5432, "jane.doe", janePassword, ldapRefused)
	}

	t.Log("lose the first of two servers")
	d.MustRun(t, "n1", turnOn("--server", "ldaps://"+frontAddr, "--server", "ldaps://"+d.addr)...)
	forProbe.Store(new([]byte))
	d.AwaitCondition(t, primary, api.CodeLDAP, primary)
	d.expect(t, primary, 5432, "jane.doe", janePassword, "welcome")
}

// serveFront relays TLS connections on the loopback interface of a host to slapd.
func (d *directory) serveFront(t *testing.T, host string, config *tls.Config) {
	t.Helper()
	var l net.Listener
	clustertest.Must(t, d.Host(host).InNetwork(func() (err error) {
		l, err = tls.Listen("tcp", frontAddr+":636", config)
		return err
	}))
	t.Cleanup(func() { _ = l.Close() })
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // ends with either side
		_ = to.Close()
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			if server, err := new(net.Dialer).DialContext(t.Context(), "unix", d.dir+"/socket"); err == nil {
				go relay(client, server)
				go relay(server, client)
			}
		}
	}()
}
