package setup

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

var witnessJoin = JoinOptions{NodeOptions: localNode, Role: cluster.RoleWitness}

func witnessToken() cluster.Token {
	return cluster.Token{ClusterID: "id", Role: cluster.RoleWitness, Addrs: []string{"127.0.0.1:8432"}, Expires: time.Now().Add(time.Hour)}
}

func TestJoinValidatesToken(t *testing.T) {
	for want, change := range map[string]func(*cluster.Token){
		"without --witness":  func(tok *cluster.Token) { tok.Role = cluster.RoleData },
		"this token expired": func(tok *cluster.Token) { tok.Expires = time.Now().Add(-time.Minute) },
		"an unfinished join": func(tok *cluster.Token) { tok.ClusterID = "other" },
	} {
		h, tok := newFakeHost(t), witnessToken()
		h.saveState(config.State{Phase: config.PhasePreparing})
		change(&tok)
		h.expect(h.Join(t.Context(), witnessJoin, tok), want, "")
	}
}

func TestRepeatedJoinAcceptsExpiredToken(t *testing.T) {
	h, tok := newFakeHost(t), witnessToken()
	h.serveDaemon()
	h.saveState(config.State{Role: cluster.RoleWitness})
	tok.Expires = time.Time{}
	h.expect(h.Join(t.Context(), witnessJoin, tok), "", "ready")
}

// A join is rolled back only if the cluster cannot have accepted the node's keys.
func TestJoinFailure(t *testing.T) {
	const attempt = "check confirm disable join"
	refused := cluster.Errorf(cluster.CodeNameTaken, "name taken")
	for name, tc := range map[string]struct {
		step                    string
		err                     error
		interrupted, keepsState bool
		calls                   string
	}{
		"refused before installing": {"check", refused, false, false, "check"},
		"refused":                   {"join", refused, false, false, attempt + " restore"},
		"refused on a retry":        {"join", refused, true, true, attempt},
		"unavailable":               {"join", cluster.Errorf(cluster.CodeUnavailable, "busy"), false, true, attempt},
		"response lost":             {"join", io.ErrUnexpectedEOF, false, true, attempt},
	} {
		t.Run(name, func(t *testing.T) {
			h := newFakeHost(t)
			if tc.interrupted {
				h.saveState(config.State{Phase: config.PhasePreparing})
			}
			h.fail[tc.step] = tc.err
			h.expect(h.Join(t.Context(), witnessJoin, witnessToken()), tc.err.Error(), tc.calls)
			if h.hasState() != tc.keepsState {
				t.Errorf("state kept: %t", h.hasState())
			}
		})
	}
}

// The user must exist before the packages create it.
func TestJoinAdoptsRepositoryUID(t *testing.T) {
	for _, taken := range []error{nil, errInjected} {
		h, tok := newFakeHost(t), witnessToken()
		tok.Role = cluster.RoleData
		h.sys.checkJoin = func(_ context.Context, _ cluster.Token, build joinRequestFunc, _ cluster.JoinOptions) error {
			_, err := build(cluster.Hello{RepositoryUID: 102})
			return err
		}
		h.fail["uid102"], h.fail["install"] = taken, io.EOF
		h.expect(h.Join(t.Context(), JoinOptions{NodeOptions: localNode, Role: cluster.RoleData}, tok), "EOF", "confirm uid102 install")
		if strings.Contains(h.output, "warning: the backups belong to UID 102") != (taken != nil) {
			t.Errorf("after %v: %s", taken, h.output)
		}
	}
}

func TestServerAddrs(t *testing.T) {
	got, err := serverAddrs([]string{"10.0.0.11", " n2.example.com.", "10.0.0.12:9000", "fd00::1", "[fd00::2]", "[fd00::3]:9000"})
	want := "10.0.0.11:8432 n2.example.com:8432 10.0.0.12:9000 [fd00::1]:8432 [fd00::2]:8432 [fd00::3]:9000"
	if err != nil || strings.Join(got, " ") != want {
		t.Errorf("%v, %v; want %s", got, err, want)
	}
	for _, bad := range [][]string{nil, {""}, {"https://10.0.0.11"}} {
		if got, err := serverAddrs(bad); err == nil || !strings.Contains(err.Error(), "10.0.0.11") {
			t.Errorf("%q: %v, %v", bad, got, err)
		}
	}
}
