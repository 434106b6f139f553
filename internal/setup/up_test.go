package setup

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/tests/kit/must"
)

// The tests replace probeHosts, so they never contact these addresses.
const clusterFile = `cluster: main
nodes:
  - {name: n1, address: 192.0.2.1}
  - {name: n2, address: 192.0.2.2}
  - {name: w, address: 192.0.2.3, role: witness}
settings: {clients: [10.0.0.0/16]}
`

// prepareUp writes the cluster file and its secrets, and makes every probe of the other hosts return next.
func (h *fakeHost) prepareUp(next install.Action) UpOptions {
	h.writeFile("join.secret", dataSecret)
	h.writeFile("witness.secret", witnessSecret)
	h.sys.probeHosts = func(install.Discovery, context.Context) (install.Action, string, []string) {
		return next, "the reason", nil
	}
	return UpOptions{Path: h.writeFile("cluster.yml", clusterFile)}
}

func errorCode(err error) cluster.Code {
	if refused, ok := errors.AsType[*cluster.Error](err); ok {
		return refused.Code
	}
	return ""
}

func TestUpDecisions(t *testing.T) {
	for next, tc := range map[install.Action]struct {
		dryRun string
		code   cluster.Code
	}{
		install.ActionBootstrap:     {"dry run: Create the cluster", ""},
		install.ActionJoin:          {"dry run: Join the cluster", ""},
		install.ActionWait:          {"dry run: Wait for the other hosts", cluster.CodeUnreachable},
		install.ActionRefuse:        {"the reason", cluster.CodeNameTaken},
		install.ActionRefuseForeign: {"the reason", cluster.CodeOtherCluster},
	} {
		h := newFakeHost(t)
		u := upRun{Setup: h.Setup, UpOptions: h.prepareUp(next)}
		if got, _, err := u.waitForHosts(t.Context()); got != next || errorCode(err) != tc.code {
			t.Errorf("decision %v: got %v, %v", next, got, err)
		}
		h.DryRun = true
		h.expect(h.Up(t.Context(), u.UpOptions), tc.dryRun, "")
	}
}

func TestUpRefusesBeforeWaiting(t *testing.T) {
	for want, tc := range map[string]struct {
		prepare func(*fakeHost)
		code    cluster.Code
	}{
		"of cluster shop":    {func(h *fakeHost) { h.saveState(config.State{ClusterName: "shop"}) }, cluster.CodeOtherCluster},
		config.RemovalRemedy: {func(h *fakeHost) { h.saveState(config.State{Removed: &config.Removal{}}) }, cluster.CodeOtherCluster},
		"no terminal":        {func(h *fakeHost) { h.fail["terminal"] = errors.New("no terminal") }, ""},
		"user data":          {func(h *fakeHost) { h.fail["userdata"] = errors.New("user data") }, ""},
		"none of the addresses": {
			func(h *fakeHost) { h.writeFile("cluster.yml", strings.Replace(clusterFile, ".1}", ".4}", 1)) }, cluster.CodeBadRequest,
		},
	} {
		h := newFakeHost(t)
		o := h.prepareUp(install.ActionBootstrap)
		tc.prepare(h)
		err := h.Up(t.Context(), o)
		h.expect(err, want, "")
		if errorCode(err) != tc.code {
			t.Errorf("%s: got code %q, want %q", want, errorCode(err), tc.code)
		}
	}
}

func TestUpNamesPoolerRestrictions(t *testing.T) {
	h := newFakeHost(t)
	u := upRun{Setup: h.Setup, UpOptions: h.prepareUp(install.ActionBootstrap)}
	h.writeFile("cluster.yml", strings.Replace(clusterFile, "settings: {", "settings: {pooler: transaction, ", 1))
	must.Succeed(t, errors.Join(u.readClusterFile(), u.readSecrets()))
	h.fail["prepare"] = errInjected // the notes come before the cluster exists
	if err := u.create(t.Context()); !errors.Is(err, errInjected) || !strings.Contains(h.output, "prepared statements") {
		t.Errorf("%v, after the output:\n%s", err, h.output)
	}
}

func TestUpCreatesCluster(t *testing.T) {
	h := newFakeHost(t)
	h.serveDaemon()
	u := upRun{Setup: h.Setup, UpOptions: h.prepareUp(install.ActionBootstrap)}
	must.Succeed(t, errors.Join(u.readClusterFile(), u.readSecrets()))
	h.expect(u.create(t.Context()), "", "confirm install disable prepare start ready")
	state, err := config.LoadState(h.Paths)
	must.Succeed(t, err)
	if s := state.Settings; len(state.SharedTokens) != 2 || !state.Backups ||
		joinPrefixes(s.ClientNets) != "10.0.0.0/16" || s.Profile != DefaultProfile || len(s.ProbeAddrs) != 1 {
		t.Errorf("state %+v, settings %+v", state, s)
	}
	if files, _ := filepath.Glob(filepath.Join(filepath.Dir(u.Path), "*.secret")); len(files) > 0 {
		t.Errorf("secret files were not deleted: %v", files)
	}
}

func TestUpAppliesSettings(t *testing.T) {
	diff := []config.Diff{{Key: "clients"}}
	for name, tc := range map[string]struct {
		diff             []config.Diff
		applied          api.SettingsResult
		dryRun           bool
		fail, err, calls string
	}{
		"unchanged":               {calls: "ready"},
		"changed":                 {diff: diff, applied: api.SettingsResult{Change: 1}, calls: "apply ready"},
		"another host was faster": {diff: diff, calls: "apply ready"},
		"failed":                  {diff: diff, fail: "apply", err: "were not applied", calls: "apply"},
		"dry run":                 {diff: diff, dryRun: true, err: "dry run: Apply the settings"},
		"unchanged dry run":       {dryRun: true, err: "dry run: Nothing"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newFakeHost(t)
			h.serveDaemon(tc.diff...)
			h.saveState(config.State{})
			h.fail[tc.fail], h.DryRun = errInjected, tc.dryRun
			o := h.prepareUp(install.ActionWait)
			o.ApplySettings = func(context.Context, api.SettingsPlan, api.SettingsRequest) (api.SettingsResult, error) {
				return tc.applied, h.call("apply")
			}
			h.expect(h.Up(t.Context(), o), tc.err, tc.calls)
			if want := tc.applied.Change != 0; h.result.Changed != want || (h.result.Settings != nil) != want {
				t.Errorf("result: %+v", h.result)
			}
		})
	}
}

func TestUpSecrets(t *testing.T) {
	const good, other = dataSecret, witnessSecret
	nodes := []config.PlannedNode{
		{Name: "n1", Address: netip.MustParseAddr("10.0.0.11"), Role: cluster.RoleData},
		{Name: "n2", Address: netip.MustParseAddr("10.0.0.12"), Role: cluster.RoleData},
		{Name: "w", Address: netip.MustParseAddr("10.0.0.13"), Role: cluster.RoleWitness},
	}
	for _, tc := range []struct {
		name                string
		self                int
		nodes               int
		data, witness       string
		err                 string
		hasData, hasWitness bool
	}{
		{"a data node", 0, 3, good, other + "\r\n", "", true, true},
		{"a witness", 2, 3, "", good, "", false, true},
		{"no witness yet", 1, 2, good, "", "", true, false},
		{"one secret for both", 0, 3, good, "\ufeff" + good + "\n", "give the witness another one", false, false},
		{"none", 0, 3, "", good, "join.secret is missing", false, false},
		{"none of the witness", 1, 3, good, "", "witness.secret is missing", false, false},
		{"a short one", 0, 3, "secret", good, "join.secret: the secret is too short", false, false},
	} {
		u := upRun{Setup: newFakeHost(t).Setup, hosts: install.Discovery{Self: nodes[tc.self]}}
		u.Path, u.hosts.File.Nodes = filepath.Join(t.TempDir(), "cluster.yml"), nodes[:tc.nodes]
		data, witness := install.SecretFiles(u.Path)
		for path, text := range map[string]string{data: tc.data, witness: tc.witness} {
			if text == "" {
				continue
			}
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		err := u.readSecrets()
		if tc.err == "" {
			if err != nil || (u.hosts.DataSecret != nil) != tc.hasData || (u.hosts.WitnessSecret != nil) != tc.hasWitness {
				t.Errorf("%s: %v, %v, %v", tc.name, u.hosts.DataSecret, u.hosts.WitnessSecret, err)
			}
			continue
		}
		badInput := errorCode(err) == cluster.CodeBadRequest || errorCode(err) == cluster.CodeTokenMalformed
		if err == nil || !strings.Contains(err.Error(), tc.err) || strings.Contains(err.Error(), "\n") || !badInput {
			t.Errorf("%s: code %q, %v; want %q", tc.name, errorCode(err), err, tc.err)
		}
	}
}
