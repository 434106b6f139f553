//go:build integration || full

package patroni

import (
	"encoding/json"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/must"
)

// TestRenderQuoting checks that Patroni's YAML library reads back keys and values that have a special meaning in YAML.
func TestRenderQuoting(t *testing.T) {
	c := sampleConfig()
	c.RESTUser, c.RESTPassword = "on", "1:20 #{{x}} \"'\\\u00e9\u2028<&> %"
	c.DataDir, c.Scope = "/var/lib/pg: x/~/[y]", "null"
	c.Name = "off"
	c.Members = append(c.Members, Member{Name: "7", Addr: netip.MustParseAddr("10.0.0.3")},
		Member{Name: "off", Addr: netip.MustParseAddr("10.0.0.4")})
	data, err := Render(c)
	must.Succeed(t, err)
	cmd := exec.Command("/usr/bin/python3", "-c", "import sys, yaml, json; print(json.dumps(yaml.safe_load(sys.stdin.buffer)))")
	cmd.Stdin = strings.NewReader(string(data))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var got struct {
		Scope, Name string
		RestAPI     struct{ Authentication map[string]string }
		PostgreSQL  struct {
			DataDir    string `json:"data_dir"`
			Parameters map[string]any
			HBA        []string `json:"pg_hba"`
			Ident      []string `json:"pg_ident"`
		}
		Bootstrap struct{ DCS map[string]any }
	}
	must.Succeed(t, json.Unmarshal(out, &got))
	if got.Scope != "null" || got.Name != "off" || got.PostgreSQL.DataDir != c.DataDir {
		t.Errorf("scope %q, name %q, data directory %q", got.Scope, got.Name, got.PostgreSQL.DataDir)
	}
	if diff := cmp.Diff(map[string]string{"username": c.RESTUser, "password": c.RESTPassword}, got.RestAPI.Authentication); diff != "" {
		t.Errorf("authentication (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(c.localParameters(), got.PostgreSQL.Parameters); diff != "" {
		t.Errorf("parameters (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(PGHBA(c), got.PostgreSQL.HBA); diff != "" {
		t.Errorf("pg_hba (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(PGIdent(c), got.PostgreSQL.Ident); diff != "" {
		t.Errorf("pg_ident (-want +got):\n%s", diff)
	}
	if patch := DynamicPatch(got.Bootstrap.DCS, c); len(patch) > 0 {
		t.Errorf("bootstrap.dcs wants the patch %v at once", patch)
	}
}
