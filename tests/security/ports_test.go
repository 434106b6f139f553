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
	"pgha/internal/lab/testbed"
	"pgha/internal/model/cluster"
	"pgha/tests/clustertest"
)

// TestEndpoints tries every endpoint of every port as everybody.
func TestEndpoints(t *testing.T) {
	c := clustertest.Shared(t, bin)
	left := formerMember(t, c)
	k := newCallers(t, c, "n1", "n2", left)
	k.askForSecrets(t)
	s := clustertest.LoadSecrets(t, c.Bed, "n1")
	// A failed subtest leaves the cluster usable, so the next one needs no new lab.
	t.Run("8432 API", k.api)
	t.Run("8432 with wrong secrets", k.wrongSecrets)
	t.Run("8008 Patroni", func(t *testing.T) { k.patroniREST(t, string(s["password patroni_rest"])) })
	t.Run("2379 etcd clients", k.etcdClients)
	t.Run("2380 etcd members", k.etcdPeers)
	t.Run("8404 status page", func(t *testing.T) { k.statusPage(t, string(s["password stats_page"])) })
	t.Run("8405 health", k.health)
	t.Run("5432 5433 5442 PostgreSQL", k.postgres)
	c.AwaitHealthy(t)
	c.RequireNoLostCommits(t)
}

// skipped stands for what would do something: that its owner may do it is shown
// elsewhere.
const skipped = -2

// apiRow says what a request of each kind of caller gets. Bodies are torn JSON, so
// that who is let in is told so, by 400, before anything is done.
type apiRow struct {
	pattern string // as the product registers it
	path    string // asked for, where the pattern is none
	// nobody also stands for the roles that are not pgha's own, left for who has
	// left, or never was, on the roster.
	nobody, left, witness, data int
}

var apiRows = []apiRow{
	{"POST /v1/join", "", 400, 400, 400, 400},
	{"GET /v1/hello", "", 200, 200, 200, 200},
	// The page sends whoever has not logged in to its form.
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
	{"POST /v1/beside/session", "", 403, 403, 403, 400},
	{"POST /v1/backup-channel", "", 403, 403, 403, 400},
	{"GET /v1/firewall", "", 403, 403, 200, 200},
	{"POST /v1/firewall/check", "", 403, 403, 403, 400},
	{"POST /v1/firewall/try", "", 403, 403, 403, 400},
	{"POST /v1/firewall/return", "", 403, 403, 403, 400},
	// What the unix socket has is not here, whoever asks.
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

// readable are the endpoints that people and monitoring systems may ask, for whom
// all others are as for nobody.
var readable = map[string][]caller{
	"GET /v1/status":  {admin, password},
	"GET /v1/history": {admin, password},
	"GET /v1/doctor":  {admin, password},
	"GET /metrics":    {admin, password, scraper},
}

func (r apiRow) wants(who caller) int {
	if slices.Contains(readable[r.pattern], who) {
		return 200
	}
	switch who {
	case data:
		return r.data
	case witness:
		return r.witness
	case former, unlisted:
		return r.left
	}
	return r.nobody
}

// api: what a caller may ask is said by its certificate, and a row stands here for
// each endpoint that there is.
func (k *callers) api(t *testing.T) {
	var rows []string
	for _, r := range apiRows {
		if r.pattern != "" {
			rows = append(rows, r.pattern)
		}
	}
	slices.Sort(rows)
	if have := slices.Sorted(slices.Values(daemon.Endpoints())); !slices.Equal(have, rows) {
		t.Fatalf("the product has the endpoints %v, the table %v", have, rows)
	}
	k.c.MustFail(t, "witness", []string{"admin-password"}, "n1", "n2")
	for _, host := range []string{k.node, "witness"} {
		base := "https://" + k.c.Addr(host) + ":8432"
		for _, who := range append([]caller{password, scraper}, good...) {
			c := client(k.c.Lab.Dial, k.config(who, host))
			for _, r := range apiRows {
				method, path, _ := strings.Cut(r.pattern, " ")
				if r.pattern == "" {
					method, path, _ = strings.Cut(r.path, " ")
				} else if r.path != "" {
					path = r.path
				}
				want := r.wants(who)
				if want == skipped {
					continue
				}
				status, text := ask(t, c, method, base+path, "[", k.with[who])
				var e cluster.Error
				switch {
				case host == "witness" && who == data && r.witness == 403 && r.data != 403:
					// A data node may ask a witness, which has nothing of what it asks for.
					if status == 403 || status == refusedByTLS {
						t.Errorf("%s %s of %s refuses %s: %d %s", method, path, host, who, status, text)
					}
				case status != want:
					t.Errorf("%s %s of %s with %s: %d %s, want %d", method, path, host, who, status, text, want)
				case status >= 400 && status <= 403 && (json.Unmarshal([]byte(text), &e) != nil || e.Message == ""):
					t.Errorf("%s %s of %s refuses %s without a word: %s", method, path, host, who, text)
				}
			}
		}
		for _, who := range bad {
			c := client(k.c.Lab.Dial, k.config(who, host))
			for _, path := range []string{cluster.PathHello, "/v1/node"} {
				if status, text := ask(t, c, http.MethodGet, base+path, "", nil); status != refusedByTLS {
					t.Errorf("%s of %s with %s: %d %s", path, host, who, status, text)
				}
			}
		}
		if status, text := ask(t, client(k.c.Lab.Dial, nil), http.MethodGet, "http://"+k.c.Addr(host)+":8432"+cluster.PathHello, "", nil); status == 200 {
			t.Errorf("the API of %s answers plain HTTP: %s", host, text)
		}
	}
	var hello cluster.Hello
	if _, text := ask(t, client(k.c.Lab.Dial, k.config(nobody, k.node)), http.MethodGet, "https://"+k.c.Addr(k.node)+":8432"+cluster.PathHello, "", nil); json.Unmarshal([]byte(text), &hello) != nil || hello.Node != k.node {
		t.Errorf("%s says hello with %s", k.node, text)
	}
}

// each asks a port as everybody who is in wants, and as those whom no port takes.
func (k *callers) each(t *testing.T, dial dialer, base, server string, requests [][2]string, wants map[caller]int) {
	t.Helper()
	for _, who := range slices.Sorted(maps.Keys(wants)) {
		c := client(dial, k.config(who, server))
		for _, r := range requests {
			if status, text := ask(t, c, r[0], base+r[1], "{}", nil); status != wants[who] {
				t.Errorf("%s %s%s with %s: %d %.200s, want %d", r[0], base, r[1], who, status, text, wants[who])
			}
		}
	}
	for _, who := range bad {
		if status, text := ask(t, client(dial, k.config(who, server)), requests[0][0], base+requests[0][1], "", nil); status != refusedByTLS {
			t.Errorf("%s with %s: %d %s", base, who, status, text)
		}
	}
}

// all gives the same to everybody with a good certificate, and to nobody none.
func all(status int) map[caller]int {
	out := map[caller]int{}
	for _, who := range good {
		out[who] = status
	}
	out[nobody] = refusedByTLS
	return out
}

// patroniREST: any certificate of the cluster may read how PostgreSQL is, as
// HAProxy does; to change something takes the password.
func (k *callers) patroniREST(t *testing.T, password string) {
	base, dial := "https://"+k.c.Addr(k.node)+":8008", dialer(k.c.Host(k.other).Dial)
	k.each(t, dial, base, k.node, [][2]string{{"GET", "/liveness"}, {"GET", "/patroni"}, {"GET", "/cluster"}, {"GET", "/history"}, {"GET", "/config"}, {"GET", "/metrics"}}, all(200))
	unsafe := [][2]string{
		{"POST", "/reload"}, {"POST", "/restart"}, {"POST", "/switchover"}, {"POST", "/failover"}, {"POST", "/reinitialize"}, {"POST", "/failsafe"}, {"POST", "/sigterm"}, {"POST", "/citus"},
		{"PATCH", "/config"}, {"PUT", "/config"}, {"DELETE", "/restart"}, {"DELETE", "/switchover"},
	}
	k.each(t, dial, base, k.node, unsafe, all(401))
	for what, who := range map[string]string{"another user": "admin", "a wrong password": cluster.PatroniRESTUser} {
		c := client(dial, k.config(haproxy, k.node))
		if status, text := ask(t, c, http.MethodPatch, base+"/config", "{}", func(r *http.Request) { r.SetBasicAuth(who, "wrong"+password) }); status != 401 {
			t.Errorf("Patroni with %s: %d %s", what, status, text)
		}
	}
	// The password alone is worth nothing, and with a certificate it is.
	change := func(r *http.Request) { r.SetBasicAuth(cluster.PatroniRESTUser, password) }
	if status, text := ask(t, client(dial, k.config(nobody, k.node)), http.MethodPatch, base+"/config", "{}", change); status != refusedByTLS {
		t.Errorf("Patroni with the password and no certificate: %d %s", status, text)
	}
	if status, text := ask(t, client(dial, k.config(data, k.node)), http.MethodPatch, base+"/config", "{}", change); status != 400 { // an empty patch
		t.Errorf("Patroni with the password and a certificate: %d %s", status, text)
	}
}

// etcdClients: on loopback, and there for this node's pgha and Patroni alone. What
// each of them may do with keys is shown by TestEtcd.
func (k *callers) etcdClients(t *testing.T) {
	const base = "https://127.0.0.1:2379"
	dial := dialer(k.c.Host(k.node).Dial)
	requests := [][2]string{{"GET", "/version"}, {"POST", "/v3/kv/range"}, {"POST", "/v3/maintenance/status"}, {"GET", "/metrics"}, {"GET", "/health"}, {"GET", "/debug/pprof/"}}
	k.each(t, dial, base, k.node, requests, all(403))
	for _, who := range []caller{data, patroni} {
		cert := k.own[who]
		cfg := k.config(nobody, k.node)
		cfg.Certificates = []tls.Certificate{cert}
		for path, want := range map[string]int{"/version": 200, "/metrics": 404, "/health": 404, "/debug/pprof/": 404, "/debug/vars": 404, "/config/local/log": 404} {
			if status, text := ask(t, client(dial, cfg), http.MethodGet, base+path, "", nil); status != want {
				t.Errorf("etcd's %s with this node's %s: %d %.200s, want %d", path, who, status, text, want)
			}
		}
	}
	for _, host := range []string{k.node, "witness"} {
		if conn, err := k.c.Host(k.other).Dial(clustertest.Within(t, 5*time.Second), "tcp", k.c.Addr(host)+":2379"); err == nil {
			_ = conn.Close()
			t.Errorf("etcd on %s takes clients from other hosts", host)
		}
	}
}

// etcdPeers: the certificate of a node or a witness, with the caller's address in
// it, and no other.
func (k *callers) etcdPeers(t *testing.T) {
	for _, host := range []string{k.node, "witness"} {
		base, wants := "https://"+k.c.Addr(host)+":2380", all(refusedByTLS)
		wants[data] = 200
		// The certificate must hold the address from where it is used: a witness's is
		// of no use on a data node.
		requests := [][2]string{{"GET", "/version"}, {"GET", "/members"}}
		k.each(t, k.c.Host(k.other).Dial, base, host, requests, wantsWithout(wants, unlisted))
		for path, want := range map[string]int{"/metrics": 404, "/debug/pprof/": 404, "/v3/kv/range": 404, "/health": 404} {
			if status, text := ask(t, client(k.c.Host(k.other).Dial, k.config(data, host)), http.MethodGet, base+path, "", nil); status != want {
				t.Errorf("etcd's %s for members: %d %.200s, want %d", path, status, text, want)
			}
		}
	}
	if status, text := ask(t, client(k.c.Host("witness").Dial, k.config(witness, k.node)), http.MethodGet, "https://"+k.c.Addr(k.node)+":2380/version", "", nil); status != 200 {
		t.Errorf("etcd refuses the witness: %d %s", status, text)
	}
}

func wantsWithout(wants map[caller]int, who ...caller) map[caller]int {
	out := maps.Clone(wants)
	for _, w := range who {
		delete(out, w)
	}
	return out
}

// statusPage: HAProxy's status page asks for no certificate, but for the password.
func (k *callers) statusPage(t *testing.T, password string) {
	base := "https://" + k.c.Addr(k.node) + ":8404"
	for _, who := range append(slices.Clone(good), bad...) {
		c := client(k.c.Lab.Dial, k.config(who, k.node))
		for _, path := range []string{"/", "/metrics", "/;csv"} {
			for what, r := range map[string]struct {
				user, password string
				want           int
			}{
				"without a password": {"", "", 401}, "a wrong password": {cluster.StatsPageUser, "wrong", 401},
				"another user": {"admin", password, 401}, "the password": {cluster.StatsPageUser, password, 200},
			} {
				if who != nobody && r.want == 200 {
					continue
				}
				status, text := ask(t, c, http.MethodGet, base+path, "", func(req *http.Request) {
					if r.user != "" {
						req.SetBasicAuth(r.user, r.password)
					}
				})
				if status != r.want || (r.want == 200) != strings.Contains(text, "be_rw") {
					t.Errorf("%s%s, %s, with %s: %d, want %d", base, path, what, who, status, r.want)
				}
			}
		}
	}
	// Nothing can be changed there, with the password neither.
	c := client(k.c.Lab.Dial, k.config(nobody, k.node))
	as := func(r *http.Request) { r.SetBasicAuth(cluster.StatsPageUser, password) }
	for _, backend := range []string{"be_rw", "%234", "%235"} {
		ask(t, c, http.MethodPost, base+"/", "s=n1&s=n2&action=drain&b="+backend, func(r *http.Request) {
			as(r)
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		})
	}
	if _, text := ask(t, c, http.MethodGet, base+"/;csv", "", as); !strings.Contains(text, "be_rw,n1") || strings.Contains(text, "DRAIN") {
		t.Errorf("a server was drained on the status page:\n%s", text)
	}
	if status, text := ask(t, client(k.c.Lab.Dial, nil), http.MethodGet, "http://"+k.c.Addr(k.node)+":8404/", "", nil); status > 0 && status < 400 {
		t.Errorf("the status page answers plain HTTP: %s", text)
	}
}

// health: a load balancer's probe asks by plain HTTP, and is told up or down.
func (k *callers) health(t *testing.T) {
	c := client(k.c.Lab.Dial, nil)
	for path, want := range map[string]int{"/rw": 200, "/ro": 200, "/live": 200, "/": 404, "/metrics": 404, "/;csv": 404} {
		for _, method := range []string{"GET", "POST"} {
			err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "an answer to "+method+" :8405"+path, func() error { // HAProxy's checks may miss a busy node
				if status, text := ask(t, c, method, "http://"+k.c.Addr(k.node)+":8405"+path, "", nil); status != want || len(text) > 20 {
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
	plain          bool
}

// postgres: no session without TLS, nobody is anybody by a certificate but the
// superuser by the operator's and replication by Patroni's, and a certificate that
// is not the cluster's ends the connection even with the right password.
func (k *callers) postgres(t *testing.T) {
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
		for _, who := range append(slices.Clone(good), bad...) {
			for what, l := range logins {
				want := refused
				switch {
				case slices.Contains(bad, who) && !l.plain:
					want = "TLS"
				case l.plain:
				case what == "the application":
					want = ""
				case l.user == testbed.AppUser, l.user == "stranger":
					want = "28P01"
				case l.user == "postgres" && who == admin, l.user == "rewinder" && who == patroni:
					want = "" // through HAProxy too, whose address is a member's
				}
				if l.plain && who != nobody || want == "TLS" && l.user != testbed.AppUser {
					continue // who it is would come later
				}
				if err := k.tryPostgres(t, port, who, l); !sqlState(err, want) {
					t.Errorf("%s to %d with %s: %v, want %s", what, port, who, err, orDone(want))
				}
			}
		}
	}
}

func orDone(state string) string {
	if state == "" {
		return "a session"
	}
	return state
}

// sqlState tells whether an attempt ended so; TLS is an end of the handshake.
func sqlState(err error, want string) bool {
	var pg *pgconn.PgError
	switch want {
	case "":
		return err == nil
	case "TLS":
		return err != nil && !errors.As(err, &pg) && turnedAway(err)
	}
	return errors.As(err, &pg) && pg.Code == want
}

func (k *callers) tryPostgres(t *testing.T, port uint16, who caller, l login) error {
	t.Helper()
	cfg, err := testbed.AppConfig(k.c.Lab, k.pool, k.c.Addr(k.node), port)
	if err != nil {
		t.Fatal(err)
	}
	cfg.User, cfg.Password, cfg.ConnectTimeout = l.user, l.password, time.Minute
	if l.user != testbed.AppUser {
		cfg.Database = "postgres"
	}
	cfg.TLSConfig = k.config(who, k.c.Addr(k.node))
	if l.plain {
		cfg.TLSConfig = nil
	}
	if port == 5442 { // it is for members
		cfg.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
			return k.c.Host(k.other).Dial(ctx, network, addr)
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
