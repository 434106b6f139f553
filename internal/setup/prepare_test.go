package setup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/internal/node/install"
)

func TestUnsupportedSystemIsRefusedFirst(t *testing.T) {
	for _, dry := range []bool{false, true} {
		h := newFakeHost(t)
		h.DryRun, h.fail["system"] = dry, errInjected
		h.expect(h.Init(t.Context(), InitOptions{SecretTTL: time.Hour}), "injected", "")
		h.expect(h.Join(t.Context(), witnessJoin, witnessToken()), "injected", "")
		h.expect(h.Restore(t.Context(), RestoreOptions{}), "injected", "")
		h.expect(h.Up(t.Context(), h.prepareUp(install.ActionWait)), "injected", "")
	}
}

func TestPlanOfUp(t *testing.T) {
	h := newFakeHost(t)
	o := h.prepareUp(install.ActionBootstrap)
	h.DryRun, h.fail["kernel"], o.Memory = true, errInjected, "4GB"
	h.writeFile("cluster.yml", clusterFile+"postgres: 17\n")
	err := h.Up(t.Context(), o)
	dry, _ := errors.AsType[DryRunError](err)
	for _, want := range []string{"PostgreSQL 17", "4.0 GB of memory", "defaults to 1.0 GB", "nftables", "CONFIG_INET_DIAG_DESTROY"} {
		if !strings.Contains(strings.Join(dry.Plan.Steps, "\n"), want) {
			t.Errorf("the plan lacks %q: %q, %v", want, dry.Plan.Steps, err)
		}
	}
	h.fail["offer"] = errInjected
	h.expect(h.Up(t.Context(), o), "injected", "")
	for _, version := range []string{"0", "13", "99", "17.2", "latest"} {
		h.writeFile("cluster.yml", clusterFile+"postgres: "+version)
		h.expect(h.Up(t.Context(), o), "is not a supported major version", "")
	}
}
