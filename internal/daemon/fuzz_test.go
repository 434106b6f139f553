//go:build integration || full

package daemon

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/daemon/server"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/enable"
	"pgha/internal/ops/restart"
	"pgha/internal/ops/rolling"
)

// unsafeToFuzz lists the tasks and operations that change the host regardless of their input, or stop the daemon. The fuzz tests
// do not run them.
var unsafeToFuzz = []string{restart.RestartProcessesTask.Name, rolling.PackagesTask.Name, rolling.UpgradePackagesTask.Name,
	enable.ConnectTask.Name, enable.CheckArchivingTask.Name, enable.ProbeTask.Name,
	"run-anew", "upgrade", "upgrade-postgres", "leave", "recover-quorum", "snapshot-restore",
	"install-security-updates", "reboot", "drill-fault", "drill-stop", "check-floating", "dial-floating"}

// callerTLSStates returns the TLS states of an anonymous caller, a data node, the witness, a former member and a non-node role.
func callerTLSStates(f *testing.F, n *Daemon) []*tls.ConnectionState {
	f.Helper()
	ca, err := n.secrets.CA()
	if err != nil {
		f.Fatal(err)
	}
	out := []*tls.ConnectionState{{}}
	for _, id := range []pki.Identity{
		{Node: "n2", Role: pki.RoleNode}, {Node: "w", Role: pki.RoleWitness},
		{Node: "gone", Role: pki.RoleNode}, {Node: "n2", Role: pki.RolePatroni},
	} {
		id.ClusterID = n.State.ClusterID
		_, csr, err := pki.NewKeyAndCSR(id.Node)
		if err != nil {
			f.Fatal(err)
		}
		cert, err := ca.Sign(csr, pki.LeafSpec{Identity: id, CommonName: id.Node}, time.Now())
		if err != nil {
			f.Fatal(err)
		}
		block, _ := pem.Decode(cert)
		leaf, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			f.Fatal(err)
		}
		out = append(out, &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{leaf}}})
	}
	return out
}

// checkResponse fails unless an error response is deliberate: a refusal with a reason, or 503 because this node has no etcd.
func checkResponse(t *testing.T, name string, w *httptest.ResponseRecorder) {
	t.Helper()
	var e cluster.Error
	switch {
	case w.Code < 400, w.Code == http.StatusNotFound, w.Code == http.StatusMethodNotAllowed:
	case w.Code >= 500 && w.Code != http.StatusServiceUnavailable:
		t.Errorf("%s: status %d: %s", name, w.Code, w.Body)
	case json.Unmarshal(w.Body.Bytes(), &e) != nil || e.Code == "" || e.Message == "":
		t.Errorf("%s: status %d without a reason: %s", name, w.Code, w.Body)
	}
	if w.Body.Len() > 1<<20 {
		t.Errorf("%s: an answer of %d bytes", name, w.Body.Len())
	}
}

// FuzzRemoteAPI calls every endpoint as every caller, with any path, query and body.
func FuzzRemoteAPI(f *testing.F) {
	n, binary := openTestDaemon(f), filepath.Join(f.TempDir(), "pgha")
	callers := callerTLSStates(f, n)
	var all []node.Endpoint
	var mux http.Handler
	setDaemon := func(d *Daemon) {
		d.Config = n.Config
		n = d
		n.image.Installed = binary
		n.SetWorld(node.World{Members: onLoopback(n, testMembers()), Settings: testSettings})
		all = slices.DeleteFunc(n.endpoints(), func(e node.Endpoint) bool { return e.Access == node.Operator })
		mux = n.Server.RemoteHandler(all)
	}
	setDaemon(n)
	for i := range all {
		for _, body := range []string{"", "{}", `{"member_id":"7","by":"root","why":"x"}`,
			`{"epoch":1,"for":1000000,"roster":["n1","n2","w"]}`, "[" /* torn */, `"x"`} {
			f.Add(i, 1, "x", "sha256=00", []byte(body))
		}
		f.Add(i, 2, "reload", "", []byte(`{"settings":{"profile":"fast"},"names":["work_mem"]}`))
		f.Add(i, 0, "restart", "", []byte(`{"generation":{"number":9,"id":"x"},"mark":{"run":"a","start":1,"beat":2},"seen":{"start":99}}`))
	}
	f.Fuzz(func(t *testing.T, endpointIndex, callerIndex int, segment, query string, body []byte) {
		e := all[uint(endpointIndex)%uint(len(all))]
		for _, name := range unsafeToFuzz {
			if strings.Contains(segment, name) {
				return
			}
		}
		method, path, _ := strings.Cut(e.Pattern, " ")
		path = strings.Replace(path, "{task}", url.PathEscape(segment), 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // following a log never ends
		defer cancel()
		r := httptest.NewRequestWithContext(ctx, method, "/", bytes.NewReader(body))
		r.URL = &url.URL{Path: path, RawQuery: query}
		caller := uint(callerIndex) % uint(len(callers))
		r.TLS = callers[caller]
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, r)
		checkResponse(t, e.Pattern, w)
		if allowed := e.Access == node.Anyone || caller == 1 || caller == 2 && e.Access != node.DataMembers ||
			caller == 3 && e.Access == node.Nodes; !allowed && w.Code != http.StatusForbidden && w.Code < 300 {
			t.Errorf("%s answers caller %d with %d: %s", e.Pattern, caller, w.Code, w.Body)
		}
		// Reset the state, so that one input does not affect the next.
		n.holds.UnblockStarts()
		if n.selfFence.Removal() != nil { // n.State still describes a member
			if err := n.State.Save(n.Paths); err != nil {
				t.Fatal(err)
			}
			reopened, err := Open(Options{Paths: n.Paths, Log: discardLog()})
			if err != nil {
				t.Fatal(err)
			}
			setDaemon(reopened)
		}
	})
}

// FuzzLocalAPI calls every endpoint of the unix socket. Only root can use it, but requests must still be validated.
func FuzzLocalAPI(f *testing.F) {
	n := openTestDaemon(f)
	n.SetWorld(node.World{Members: onLoopback(n, testMembers()), Settings: testSettings})
	all := slices.DeleteFunc(n.endpoints(), func(e node.Endpoint) bool { return e.Access != node.Operator })
	mux := server.LocalHandler(all)
	for i, e := range all {
		for _, body := range []string{"", "{}", `{"role":"data","ttl":-1,"uses":99999999}`, `{"to":"n2"}`,
			`{"changes":[{"key":"profile","value":"wide"}]}`, `{"file":"../x"}`, "["} {
			f.Add(i, "x", []byte(body))
		}
		f.Add(i, "limit=-1&since=x&follow=&node=n2&node=%00", []byte("{}"))
		if strings.HasSuffix(e.Pattern, "{kind}") {
			f.Add(i, "switchover", []byte(`{"id":"a","actor":"root","timeout":-1,"request":{"target":"n2"}}`))
			f.Add(i, "admin", []byte(`{"new":true,"by":"root"}`))
		}
	}
	f.Fuzz(func(t *testing.T, endpointIndex int, segment string, body []byte) {
		e := all[uint(endpointIndex)%uint(len(all))]
		for _, name := range unsafeToFuzz {
			if strings.Contains(segment, name) {
				return
			}
		}
		method, path, _ := strings.Cut(e.Pattern, " ")
		path, variable, _ := strings.Cut(path, "{")
		to := &url.URL{Path: path, RawQuery: segment}
		if variable != "" {
			to = &url.URL{Path: path + url.PathEscape(segment)}
		}
		if e.Pattern == "POST /v1/certificates" || e.Pattern == "GET /v1/packages" {
			return // slow, and they take no input
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // following events never ends
		defer cancel()
		r := httptest.NewRequestWithContext(ctx, method, "/", bytes.NewReader(body))
		r.URL = to
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, r)
		checkResponse(t, e.Pattern, w)
		n.holds.UnblockStarts()
	})
}

// FuzzCredentials checks that only the correct password, token or session is accepted, and that no response echoes the credential.
func FuzzCredentials(f *testing.F) {
	n := openTestDaemon(f)
	const token = "right-token"
	sum := sha256.Sum256([]byte(token))
	n.SetWorld(node.World{Members: onLoopback(n, testMembers()), Settings: testSettings,
		Credentials: map[cluster.CredentialKind]cluster.Credential{
			cluster.CredentialAdmin:  {Kind: cluster.CredentialAdmin, Hash: "no bcrypt: none is right"},
			cluster.CredentialScrape: {Kind: cluster.CredentialScrape, Hash: hex.EncodeToString(sum[:])},
		}})
	mux := n.Server.RemoteHandler(n.endpoints())
	signed, err := n.Server.SignSession(api.Caller{Name: "anna", Operator: true}, time.Hour)
	if err != nil {
		f.Fatal(err)
	}
	for _, s := range []string{
		"", "Basic", "Basic YWRtaW46eA==", "Basic ====", "Basic " + strings.Repeat("YWRtaW46", 1000), "Bearer ",
		"Bearer " + token, "bearer  " + token, "Bearer \x00", "Digest x", token,
	} {
		f.Add(s, signed)
		f.Add(s, signed[:len(signed)-2])
	}
	f.Add("Basic YWRtaW46eA==", "")
	f.Add("Bearer x", strings.Repeat("A", 100))
	f.Fuzz(func(t *testing.T, authorization, session string) {
		for _, path := range []string{api.PathMetrics, "/v1/status"} {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
			r.TLS = &tls.ConnectionState{}
			r.Header.Set("Authorization", authorization)
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, r)
			scheme, presented, _ := strings.Cut(authorization, " ")
			if presented = strings.TrimSpace(presented); !strings.EqualFold(scheme, "Bearer") {
				presented = ""
			}
			if valid := path == api.PathMetrics && presented == token; valid != (w.Code == http.StatusOK) {
				t.Errorf("%s answers %q with %d", path, authorization, w.Code)
			}
			checkResponse(t, path, w)
			_, secret, _ := r.BasicAuth()
			for _, s := range []string{presented, secret} {
				if len(s) > 8 && w.Code != http.StatusOK && strings.Contains(w.Body.String(), s) &&
					!strings.Contains("pgha admin-password scrape-token certificate", s) {
					t.Errorf("%s repeats a secret: %s", path, w.Body)
				}
			}
		}
		if c, err := n.Server.VerifySession(session); err == nil && (c.Name != "anna" || !sameToken(session, signed)) {
			t.Errorf("%q is a session of %+v", session, c)
		}
		if c, err := n.Server.RedeemPageLink(session); err == nil {
			t.Errorf("%q is a link of %+v", session, c)
		}
	})
}

// sameToken reports whether two tokens decode to the same bytes. The decoder ignores line breaks and trailing bits.
func sameToken(a, b string) bool {
	x, errX := base64.RawURLEncoding.DecodeString(a)
	y, errY := base64.RawURLEncoding.DecodeString(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}

// FuzzOperation fuzzes operation requests. Without etcd, each must fail before it acts.
func FuzzOperation(f *testing.F) {
	n := openTestDaemon(f)
	n.SetWorld(node.World{Members: onLoopback(n, testMembers()), Settings: testSettings})
	for _, kind := range n.runner.Names() {
		for _, body := range []string{"", "{}", "[]", `{"name":"n2"}`, `{"node":"n2","force":true}`,
			`{"changes":[{"key":"async","value":"maybe"}]}`, `{"user":"app","password":"x"}`} {
			f.Add(kind, []byte(body))
		}
	}
	f.Fuzz(func(t *testing.T, kind string, req []byte) {
		spec, err := n.runner.Find(kind)
		if err != nil || slices.Contains(unsafeToFuzz, kind) || !json.Valid(req) && len(req) > 0 {
			return // the API passes on only valid JSON
		}
		o := ops.NewRun(kind, "root@n1", discardLog(), func(api.OperationLine) {})
		hasNothingToDo := kind == string(api.OpRepairPostgres) // no server runs
		if _, err := spec.Run(t.Context(), n.Node, o, req); err == nil && !hasNothingToDo {
			t.Errorf("%s is done without etcd", kind)
		}
		n.holds.UnblockStarts()
	})
}

// onLoopback gives every member the closed local ports of n, so that no request leaves this host.
func onLoopback(n *Daemon, members []cluster.Member) []cluster.Member {
	members = slices.Clone(members)
	for i := range members {
		members[i].Addr, members[i].Ports = n.Config.Address, n.Config.Ports
	}
	return members
}
