//go:build full

package operations

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// installPatroni simulates a package of Patroni in which a name has changed, or the original package if name is "".
func (r *testRig) installPatroni(t *testing.T, host, name string) {
	t.Helper()
	const script = `modules=/usr/lib/python3/dist-packages/patroni list=/var/lib/dpkg/info/patroni.list new=$(mktemp -d -p /run)
		if mountpoint -q $modules; then umount -l $modules; fi
		if [ -n "$0" ]; then
			cp -a $modules $new
			grep -rlw --include='*.py' "$0" $new | xargs sed -i "s/\b$0\b/$0_renamed/g"
			mount --bind $new/patroni $modules
		fi
		cp $list $new/list
		mount --bind $new/list $list`
	if _, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "sh", "-ec", script, name); err != nil {
		t.Fatal(err)
	}
}

// testUnfitPatroni upgrades to a Patroni that a required patch does not fit, then to one that an optional patch does not fit.
func (r *testRig) testUnfitPatroni(t *testing.T, w *testbed.Writer) {
	replica := clustertest.OtherDataNode(r.AwaitHealthy(t).Leader)
	upgrade := []string{"upgrade", "postgres", "--yes", "--no-download"}
	awaitWarning := func(code api.Code, text string) {
		t.Helper()
		s := r.AwaitStatus(t, "witness", "only the warning "+string(code), func(s api.Status) bool {
			found := slices.DeleteFunc(slices.Clone(s.Conditions), func(c api.Condition) bool {
				return c.Code != api.CodePatroniUnfit && c.Code != api.CodePatroniPatches
			})
			return len(found) == 1 && found[0].Code == code && found[0].Node == replica && found[0].Severity == api.SeverityWarning &&
				strings.Contains(found[0].Message, text) && strings.Contains(found[0].Remedy, "previous version")
		})
		t.Log(s.Health, s.Verdict)
	}
	before := r.childPIDs(t, "patroni")

	r.installPatroni(t, replica, "_rewind")
	const relabel = `echo "__version__ = '99.0.0'" >/usr/lib/python3/dist-packages/patroni/version.py` // in this host's copy
	_, err := r.Host(replica).Run(timeoutCtx(t, waitTimeout), "sh", "-c", relabel)
	clustertest.Must(t, err)
	r.AwaitStatus(t, "witness", "the untested version", func(s api.Status) bool {
		return s.Conditions.On(replica).Has(api.CodePatroniUntested)
	})
	awaitWarning(api.CodePatroniUnfit, "keep_rolled_back_wal does not fit Patroni 99.0.0")
	refusal := []string{"installed on " + replica + " would not start", "keep_rolled_back_wal does not fit", "previous version"}
	r.MustFail(t, "n1", upgrade, refusal...)
	r.MustFail(t, "n1", []string{"upgrade", "postgres", "--yes", "--to", "18"}, refusal...)
	r.MustFail(t, "n1", []string{"restart", "--yes", "--pending", replica}, refusal...)
	r.MustFail(t, "n1", []string{"reinit", "--yes", replica}, "would not start after a rebuild", "previous version")
	if after := r.childPIDs(t, "patroni"); !maps.Equal(before, after) {
		t.Errorf("Patroni's processes were %v, and are %v after the refusals", before, after)
	}

	r.installPatroni(t, replica, "STOP_POLLING_INTERVAL")
	r.MustRun(t, "n1", upgrade...)
	awaitWarning(api.CodePatroniPatches, "shorten_poll_intervals")
	if after := r.childPIDs(t, "patroni"); after[replica] == before[replica] {
		t.Errorf("the old Patroni still runs on %s", replica)
	}

	r.installPatroni(t, replica, "")
	r.MustRun(t, "n1", upgrade...)
	if s := r.AwaitHealthy(t); s.Conditions.Has(api.CodePatroniUntested) {
		t.Errorf("the original Patroni counts as untested: %v", s.ToDo)
	}
	r.RequireNoClientErrors(t, w)
}
