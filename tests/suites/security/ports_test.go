//go:build full

package security

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/daemon"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestEndpoints calls every endpoint of every port as every caller.
func TestEndpoints(t *testing.T) {
	c := clustertest.Shared(t, bin)
	formerPKI := createFormerMember(t, c)
	k := newEndpointSuite(t, c, "n1", "n2", formerPKI)
	k.createCredentials(t)
	s := clustertest.LoadSecrets(t, c.Bed, "n1")
	// A failed subtest leaves the cluster usable, so the next one needs no new lab.
	t.Run("8432 API", k.testAPI)
	t.Run("8432 with wrong secrets", k.testWrongSecrets)
	t.Run("8008 Patroni", func(t *testing.T) { k.testPatroniREST(t, string(s["password patroni_rest"])) })
	t.Run("2379 etcd clients", k.testEtcdClientPort)
	t.Run("2380 etcd members", k.testEtcdPeerPort)
	t.Run("8404 status page", func(t *testing.T) { k.testStatusPage(t, string(s["password stats_page"])) })
	t.Run("8405 health", k.testHealthPort)
	t.Run("5432 5433 5442 PostgreSQL", k.testPostgresAuth)
	c.AwaitHealthy(t)
	c.RequireNoLostCommits(t)
}

// skipped marks a request that would have side effects. Other tests cover its authorized use.
const skipped = -2

// apiCase lists an endpoint's expected status for each kind of caller. Bodies are truncated JSON, so an authorized caller gets
// 400 before any side effect.
type apiCase struct {
	pattern string // as the daemon registers it
	path    string // request path, if pattern is not a literal path
	// anonymous also covers the certificates of roles other than the daemon's. nonMember covers former members and nodes that
	// never joined.
	anonymous, nonMember, witness, dataNode int
}

var apiCases = []apiCase{
	{"POST /v1/join", "", 400, 400, 400, 400},
	{"GET /v1/hello", "", 200, 200, 200, 200},
	{"GET /v1/healthy", "", 200, 200, 200, 200},
	// The web page redirects to its login form.
	{"GET /{$}", "/", 200, 200, 200, 200},
	{"GET /page/", "/page/login", 200, 200, 200, 200},
	{"POST /page/", "/page/nothing", 404, 404, 404, 404},
	{"POST /v1/renew", "", 403, 400, 400, 400},
	{"POST /v1/members/leave", "", 403, 400, 400, 400},
	{"POST /v1/members/standing", "", 403, 400, 400, 400},
	{"POST /v1/meet", "", 403, 400, 400, 400},
	{"GET /v1/node", "", 403, 403, 200, 200},
	{"GET /v1/alive", "", 403, 403, 200, 200},
	{"GET /v1/status", "", 401, 401, 200, 200},
	{"GET /v1/members/traces", "", 403, 403, 200, 200},
	{"GET /metrics", "", 401, 401, 200, 200},
	{"GET /v1/history", "", 401, 401, 200, 200},
	{"GET /v1/doctor", "", 401, 401, 200, 200},
	{"GET /v1/doctor/node", "", 403, 403, 200, 200},
	{"POST /v1/gate/keep-off", "", 403, 403, 400, 400},
	{"POST /v1/disk-failure", "", 403, 403, 400, 400},
	{"GET /v1/logs", "/v1/logs?lines=1", 403, 403, 403, 200},
	{"GET /v1/bundle", "", 403, 403, 403, 200},
	{"POST /v1/members/retire", "", 403, 403, 403, 400},
	{"POST /v1/certificates", "", 403, 403, 403, skipped},
	{"PUT /v1/program", "", 403, 403, 403, 400},
	{"POST /v1/program/check", "", 403, 403, 403, 400},
	{"POST /v1/program/trial", "", 403, 403, 403, 400},
	{"GET /v1/settings/state", "", 403, 403, 403, 200},
	{"POST /v1/settings/try", "", 403, 403, 403, 400},
	{"POST /v1/checkpoint", "", 403, 403, 403, 200},
	{"POST /v1/tasks/{task}", "/v1/tasks/restart", 403, 403, 403, 400},
	{"POST /v1/cached-pages", "/v1/cached-pages", 403, 403, 403, 400},
	{"GET /v1/flush-position", "", 403, 403, 403, skipped},
	{"PUT /v1/floating/connections", "", 403, 403, 403, 400},
	{"POST /v1/beside/session", "", 403, 403, 403, 400},
	{"POST /v1/backup-channel", "", 403, 403, 403, 400},
	{"POST /v1/generation/follow", "", 403, 403, 400, 400},
	{"GET /v1/firewall", "", 403, 403, 200, 200},
	{"POST /v1/firewall/check", "", 403, 403, 403, 400},
	{"POST /v1/firewall/try", "", 403, 403, 403, 400},
	{"POST /v1/firewall/return", "", 403, 403, 403, 400},
	// The Unix socket's endpoints are not served here, for any caller.
	{"", "POST /v1/node", 405, 405, 405, 405},
	{"", "GET /v1/config", 404, 404, 404, 404},
	{"", "GET /v1/tokens", 404, 404, 404, 404},
	{"", "POST /v1/tokens", 404, 404, 404, 404},
	{"", "DELETE /v1/tokens/x", 404, 404, 404, 404},
	{"", "POST /v1/operations/switchover", 404, 404, 404, 404},
	{"", "POST /v1/recovery", 404, 404, 404, 404},
	{"", "POST /v1/snapshots", 404, 404, 404, 404},
	{"", "GET /v1/events", 404, 404, 404, 404},
	{"", "GET /v1/users", 404, 404, 404, 404},
	{"", "GET /debug/pprof/", 404, 404, 404, 404},
}

// readOnlyCallers lists the endpoints open to operators and monitoring systems. All other endpoints treat these callers as anonymous.
var readOnlyCallers = map[string][]caller{
	"GET /v1/status":  {adminCert, adminPassword},
	"GET /v1/history": {adminCert, adminPassword},
	"GET /v1/doctor":  {adminCert, adminPassword},
	"GET /metrics":    {adminCert, adminPassword, scrapeToken},
}

func (c apiCase) wantStatus(identity caller) int {
	if slices.Contains(readOnlyCallers[c.pattern], identity) {
		return 200
	}
	switch identity {
	case dataNodeCert:
		return c.dataNode
	case witnessCert:
		return c.witness
	case formerMemberCert, nonMemberCert:
		return c.nonMember
	}
	return c.anonymous
}

// testAPI checks each endpoint's authorization, and that apiCases covers every endpoint.
func (s *endpointSuite) testAPI(t *testing.T) {
	var patterns []string
	for _, r := range apiCases {
		if r.pattern != "" {
			patterns = append(patterns, r.pattern)
		}
	}
	slices.Sort(patterns)
	if registered := slices.Sorted(slices.Values(daemon.Endpoints())); !slices.Equal(registered, patterns) {
		t.Fatalf("the product has the endpoints %v, the table %v", registered, patterns)
	}
	s.c.MustFail(t, "witness", []string{"admin-password"}, "n1", "n2")
	for _, host := range []string{s.node, "witness"} {
		base := "https://" + s.c.Addr(host) + ":8432"
		for _, identity := range append([]caller{adminPassword, scrapeToken}, validCallers...) {
			c := newHTTPClient(s.c.Lab.Dial, s.tlsConfig(identity, host))
			for _, r := range apiCases {
				method, path, _ := strings.Cut(r.pattern, " ")
				if r.pattern == "" {
					method, path, _ = strings.Cut(r.path, " ")
				} else if r.path != "" {
					path = r.path
				}
				want := r.wantStatus(identity)
				if want == skipped {
					continue
				}
				status, text := doRequest(t, c, method, base+path, "[", s.authenticators[identity])
				var e cluster.Error
				switch {
				case host == "witness" && identity == dataNodeCert && r.witness == 403 && r.dataNode != 403:
					// The data node is authorized, but a witness lacks the requested resource.
					if status == 403 || status == refusedByTLS {
						t.Errorf("%s %s of %s refuses %s: %d %s", method, path, host, identity, status, text)
					}
				case path == "/v1/healthy" && status == 503: // authorized, but the cluster is degraded
				case status != want:
					t.Errorf("%s %s of %s with %s: %d %s, want %d", method, path, host, identity, status, text, want)
				case status >= 400 && status <= 403 && (json.Unmarshal([]byte(text), &e) != nil || e.Message == ""):
					t.Errorf("%s %s of %s refuses %s without a word: %s", method, path, host, identity, text)
				}
			}
		}
		for _, identity := range invalidCallers {
			c := newHTTPClient(s.c.Lab.Dial, s.tlsConfig(identity, host))
			for _, path := range []string{cluster.PathHello, "/v1/node"} {
				if status, text := doRequest(t, c, http.MethodGet, base+path, "", nil); status != refusedByTLS {
					t.Errorf("%s of %s with %s: %d %s", path, host, identity, status, text)
				}
			}
		}
		if status, text := doRequest(t, newHTTPClient(s.c.Lab.Dial, nil), http.MethodGet,
			"http://"+s.c.Addr(host)+":8432"+cluster.PathHello, "", nil); status == 200 {
			t.Errorf("the API of %s answers plain HTTP: %s", host, text)
		}
	}
	var hello cluster.Hello
	if _, text := doRequest(t, newHTTPClient(s.c.Lab.Dial, s.tlsConfig(anonymous, s.node)), http.MethodGet, "https://"+s.c.Addr(s.node)+
		":8432"+cluster.PathHello, "", nil); json.Unmarshal([]byte(text), &hello) != nil || hello.Node != s.node {
		t.Errorf("%s says hello with %s", s.node, text)
	}
}

// checkEachCaller sends the requests as each caller in wants, and checks that invalidCallers are rejected.
func (s *endpointSuite) checkEachCaller(t *testing.T, dial dialer, base, server string, requests [][2]string, wants map[caller]int) {
	t.Helper()
	for _, identity := range slices.Sorted(maps.Keys(wants)) {
		c := newHTTPClient(dial, s.tlsConfig(identity, server))
		for _, r := range requests {
			if status, text := doRequest(t, c, r[0], base+r[1], "{}", nil); status != wants[identity] {
				t.Errorf("%s %s%s with %s: %d %.200s, want %d", r[0], base, r[1], identity, status, text, wants[identity])
			}
		}
	}
	for _, identity := range invalidCallers {
		if status, text := doRequest(t, newHTTPClient(dial, s.tlsConfig(identity, server)),
			requests[0][0], base+requests[0][1], "", nil); status != refusedByTLS {
			t.Errorf("%s with %s: %d %s", base, identity, status, text)
		}
	}
}

// statusForValidCerts expects status for every valid certificate, and a TLS rejection without a certificate.
func statusForValidCerts(status int) map[caller]int {
	out := map[caller]int{}
	for _, identity := range validCallers {
		out[identity] = status
	}
	out[anonymous] = refusedByTLS
	return out
}

// testPatroniREST checks that any cluster certificate can read PostgreSQL's state, as HAProxy does, and that changes require the password.
func (s *endpointSuite) testPatroniREST(t *testing.T, password string) {
	base, dial := "https://"+s.c.Addr(s.node)+":8008", dialer(s.c.Host(s.peer).Dial)
	s.checkEachCaller(t, dial, base, s.node, [][2]string{{"GET", "/liveness"}, {"GET", "/patroni"}, {"GET", "/cluster"},
		{"GET", "/history"}, {"GET", "/config"}, {"GET", "/metrics"}}, statusForValidCerts(200))
	mutating := [][2]string{
		{"POST", "/reload"}, {"POST", "/restart"}, {"POST", "/switchover"}, {"POST", "/failover"}, {"POST", "/reinitialize"},
		{"POST", "/failsafe"}, {"POST", "/sigterm"}, {"POST", "/citus"},
		{"PATCH", "/config"}, {"PUT", "/config"}, {"DELETE", "/restart"}, {"DELETE", "/switchover"},
	}
	s.checkEachCaller(t, dial, base, s.node, mutating, statusForValidCerts(401))
	for name, identity := range map[string]string{"another user": "admin", "a wrong password": cluster.PatroniRESTUser} {
		c := newHTTPClient(dial, s.tlsConfig(haproxyCert, s.node))
		if status, text := doRequest(t, c, http.MethodPatch, base+"/config",
			"{}", func(r *http.Request) { r.SetBasicAuth(identity, "wrong"+password) }); status != 401 {
			t.Errorf("Patroni with %s: %d %s", name, status, text)
		}
	}
	// The password works only together with a certificate.
	authenticate := func(r *http.Request) { r.SetBasicAuth(cluster.PatroniRESTUser, password) }
	if status, text := doRequest(t, newHTTPClient(dial, s.tlsConfig(anonymous, s.node)), http.MethodPatch,
		base+"/config", "{}", authenticate); status != refusedByTLS {
		t.Errorf("Patroni with the password and no certificate: %d %s", status, text)
	}
	// an empty patch
	if status, text := doRequest(t, newHTTPClient(dial, s.tlsConfig(dataNodeCert, s.node)),
		http.MethodPatch, base+"/config", "{}", authenticate); status != 400 {
		t.Errorf("Patroni with the password and a certificate: %d %s", status, text)
	}
}

// testEtcdClientPort checks that etcd serves clients only on loopback, and only the local daemon and Patroni. TestEtcd covers
// their key permissions.
func (s *endpointSuite) testEtcdClientPort(t *testing.T) {
	const base = "https://127.0.0.1:2379"
	dial := dialer(s.c.Host(s.node).Dial)
	requests := [][2]string{{"GET", "/version"}, {"POST", "/v3/kv/range"}, {"POST", "/v3/maintenance/status"},
		{"GET", "/metrics"}, {"GET", "/health"}, {"GET", "/debug/pprof/"}}
	s.checkEachCaller(t, dial, base, s.node, requests, statusForValidCerts(403))
	for _, identity := range []caller{dataNodeCert, patroniCert} {
		cert := s.localCerts[identity]
		cfg := s.tlsConfig(anonymous, s.node)
		cfg.Certificates = []tls.Certificate{cert}
		for path, want := range map[string]int{"/version": 200, "/metrics": 404, "/health": 404,
			"/debug/pprof/": 404, "/debug/vars": 404, "/config/local/log": 404} {
			if status, text := doRequest(t, newHTTPClient(dial, cfg), http.MethodGet, base+path, "", nil); status != want {
				t.Errorf("etcd's %s with this node's %s: %d %.200s, want %d", path, identity, status, text, want)
			}
		}
	}
	for _, host := range []string{s.node, "witness"} {
		if conn, err := s.c.Host(s.peer).Dial(clustertest.Within(t, 5*time.Second), "tcp", s.c.Addr(host)+":2379"); err == nil {
			_ = conn.Close()
			t.Errorf("etcd on %s takes clients from other hosts", host)
		}
	}
}

// testEtcdPeerPort checks that etcd accepts only a node or witness certificate that contains the caller's address.
func (s *endpointSuite) testEtcdPeerPort(t *testing.T) {
	for _, host := range []string{s.node, "witness"} {
		base, wants := "https://"+s.c.Addr(host)+":2380", statusForValidCerts(refusedByTLS)
		wants[dataNodeCert] = 200
		// The witness's certificate lacks the data node's address, so it is rejected from there.
		requests := [][2]string{{"GET", "/version"}, {"GET", "/members"}}
		s.checkEachCaller(t, s.c.Host(s.peer).Dial, base, host, requests, withoutCallers(wants, nonMemberCert))
		for path, want := range map[string]int{"/metrics": 404, "/debug/pprof/": 404, "/v3/kv/range": 404, "/health": 404} {
			if status, text := doRequest(t, newHTTPClient(s.c.Host(s.peer).Dial, s.tlsConfig(dataNodeCert, host)),
				http.MethodGet, base+path, "", nil); status != want {
				t.Errorf("etcd's %s for members: %d %.200s, want %d", path, status, text, want)
			}
		}
	}
	if status, text := doRequest(t, newHTTPClient(s.c.Host("witness").Dial, s.tlsConfig(witnessCert, s.node)),
		http.MethodGet, "https://"+s.c.Addr(s.node)+":2380/version", "", nil); status != 200 {
		t.Errorf("etcd refuses the witness: %d %s", status, text)
	}
}

func withoutCallers(wants map[caller]int, identity ...caller) map[caller]int {
	out := maps.Clone(wants)
	for _, w := range identity {
		delete(out, w)
	}
	return out
}

// testStatusPage checks that HAProxy's status page requires the password but no certificate.
func (s *endpointSuite) testStatusPage(t *testing.T, password string) {
	base := "https://" + s.c.Addr(s.node) + ":8404"
	for _, identity := range append(slices.Clone(validCallers), invalidCallers...) {
		c := newHTTPClient(s.c.Lab.Dial, s.tlsConfig(identity, s.node))
		for _, path := range []string{"/", "/metrics", "/;csv"} {
			for name, r := range map[string]struct {
				user, password string
				want           int
			}{
				"without a password": {"", "", 401}, "a wrong password": {cluster.StatsPageUser, "wrong", 401},
				"another user": {"admin", password, 401}, "the password": {cluster.StatsPageUser, password, 200},
			} {
				if identity != anonymous && r.want == 200 {
					continue
				}
				status, text := doRequest(t, c, http.MethodGet, base+path, "", func(req *http.Request) {
					if r.user != "" {
						req.SetBasicAuth(r.user, r.password)
					}
				})
				if status != r.want || (r.want == 200) != strings.Contains(text, "be_rw") {
					t.Errorf("%s%s, %s, with %s: %d, want %d", base, path, name, identity, status, r.want)
				}
			}
		}
	}
	// The page is read-only, even with the password.
	c := newHTTPClient(s.c.Lab.Dial, s.tlsConfig(anonymous, s.node))
	authenticate := func(r *http.Request) { r.SetBasicAuth(cluster.StatsPageUser, password) }
	for _, backend := range []string{"be_rw", "%234", "%235"} {
		doRequest(t, c, http.MethodPost, base+"/", "s=n1&s=n2&action=drain&b="+backend, func(r *http.Request) {
			authenticate(r)
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		})
	}
	if _, text := doRequest(t, c, http.MethodGet, base+"/;csv", "", authenticate); !strings.Contains(text, "be_rw,n1") ||
		strings.Contains(text, "DRAIN") {
		t.Errorf("a server was drained on the status page:\n%s", text)
	}
	if status, text := doRequest(t, newHTTPClient(s.c.Lab.Dial, nil), http.MethodGet,
		"http://"+s.c.Addr(s.node)+":8404/", "", nil); status > 0 && status < 400 {
		t.Errorf("the status page answers plain HTTP: %s", text)
	}
}

// testHealthPort checks that load balancer probes over plain HTTP learn only whether a service is up.
func (s *endpointSuite) testHealthPort(t *testing.T) {
	c := newHTTPClient(s.c.Lab.Dial, nil)
	for path, want := range map[string]int{"/rw": 200, "/ro": 200, "/live": 200, "/": 404, "/metrics": 404, "/;csv": 404} {
		for _, method := range []string{"GET", "POST"} {
			// HAProxy's checks may miss a busy node
			err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "an answer to "+method+" :8405"+path, func() error {
				if status, text := doRequest(t, c, method, "http://"+s.c.Addr(s.node)+":8405"+path, "", nil); status != want ||
					len(text) > 20 {
					return fmt.Errorf("it is %d %s, want %d", status, text, want)
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		}
	}
}

// login is an attempt to log in to PostgreSQL.
type login struct {
	user, password string
	plaintext      bool
}

// testPostgresAuth checks that every session requires TLS. Certificates authenticate only the superuser (the operator's) and
// replication (Patroni's). An invalid certificate is rejected even with the right password.
func (s *endpointSuite) testPostgresAuth(t *testing.T) {
	const refused = "28000"
	logins := map[string]login{
		"the application":                 {testbed.AppUser, testbed.AppPassword, false},
		"the application, by no password": {testbed.AppUser, "", false},
		"the application, a wrong one":    {testbed.AppUser, "wrong", false},
		"the application in plain text":   {testbed.AppUser, testbed.AppPassword, true},
		"the superuser":                   {"postgres", "postgres", false},
		"the superuser in plain text":     {"postgres", "postgres", true},
		"replication":                     {"replicator", "replicator", false},
		"rewind":                          {"rewinder", "rewinder", false},
		"nobody's user":                   {"stranger", "x", false},
	}
	for _, port := range []uint16{5432, 5433, 5442} {
		for _, identity := range append(slices.Clone(validCallers), invalidCallers...) {
			for name, l := range logins {
				want := refused
				switch {
				case slices.Contains(invalidCallers, identity) && !l.plaintext:
					want = "TLS"
				case l.plaintext:
				case name == "the application":
					want = ""
				case l.user == testbed.AppUser, l.user == "stranger":
					want = "28P01"
				case l.user == "postgres" && identity == adminCert, l.user == "rewinder" && identity == patroniCert:
					want = "" // also through HAProxy, which has a member's address
				}
				if l.plaintext && identity != anonymous || want == "TLS" && l.user != testbed.AppUser {
					continue // rejected before the identity matters
				}
				if err := s.tryLogin(t, port, identity, l); !hasSQLState(err, want) {
					t.Errorf("%s to %d with %s: %v, want %s", name, port, identity, err, describeSQLState(want))
				}
			}
		}
	}
}

func describeSQLState(state string) string {
	if state == "" {
		return "a session"
	}
	return state
}

// hasSQLState reports whether err has the SQLSTATE want. "" means success and "TLS" a rejected handshake.
func hasSQLState(err error, want string) bool {
	var pg *pgconn.PgError
	switch want {
	case "":
		return err == nil
	case "TLS":
		return err != nil && !errors.As(err, &pg) && isTLSRejection(err)
	}
	return errors.As(err, &pg) && pg.Code == want
}

func (s *endpointSuite) tryLogin(t *testing.T, port uint16, identity caller, l login) error {
	t.Helper()
	cfg, err := testbed.AppConfig(s.c.Lab, s.caPool, s.c.Addr(s.node), port)
	if err != nil {
		t.Fatal(err)
	}
	cfg.User, cfg.Password, cfg.ConnectTimeout = l.user, l.password, time.Minute
	if l.user != testbed.AppUser {
		cfg.Database = "postgres"
	}
	cfg.TLSConfig = s.tlsConfig(identity, s.c.Addr(s.node))
	if l.plaintext {
		cfg.TLSConfig = nil
	}
	// Only members may rewind. If the node is the primary, the bypass shows PostgreSQL the client's own address.
	isRewind := port == 5432 && l.user == "rewinder" && identity == patroniCert
	if port == 5442 || isRewind { // 5442 is open to members only
		cfg.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
			return s.c.Host(s.peer).Dial(ctx, network, addr)
		}
	}
	conn, err := pgx.ConnectConfig(clustertest.Within(t, time.Minute), cfg)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(t.Context()) }()
	var user string
	if err := conn.QueryRow(t.Context(), "SELECT current_user").Scan(&user); err != nil {
		return err
	}
	if user != l.user {
		return fmt.Errorf("logged in as %s", user)
	}
	return nil
}
