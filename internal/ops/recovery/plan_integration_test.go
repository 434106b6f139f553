//go:build integration || full

package recovery

import (
	"context"
	"errors"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/founder"
	"pgha/tests/kit/testetcd"
)

// A stopped member's database may be older than the state that this node recorded.
func TestUpdateLastKnownIgnoresStaleKeys(t *testing.T) {
	r := newTestNode(t)
	keys := map[string][]byte{patroni.Prefix(r.n.Config.Cluster) + patroni.KeyLeader: []byte("n2")}
	for revision, want := range map[int64]string{9: "n1", 10: "n2", 11: "n2"} {
		if k := r.updateLastKnown(keys, revision, node.KnownState{Revision: 10, Leader: "n1"}); k.Leader != want {
			t.Errorf("at revision %d: %q leads, want %q", revision, k.Leader, want)
		}
	}
}

// Status, the plan of a recovery, its guard and the guard of a site move must agree on whether commits may be lost.
func TestLossNeedsFlag(t *testing.T) {
	type rig = *repositoryRig
	rec := wrapNode(t, founder.New(t, node.Deps{Report: func(context.Context) api.Report { return api.Report{} }}))
	etcd := rec.bootstrap(t)
	rec.n.SetEtcd(nil, nil) // no quorum
	self, lost := rec.self(), cluster.Member{Name: "n2", Role: cluster.RoleData, Addr: rec.n.Config.Address, Version: api.Version}
	self.Site = "west"
	rec.n.SetWorld(node.World{Members: []cluster.Member{self, lost}})
	prefix := patroni.Prefix(rec.n.Config.Cluster)
	testetcd.Put(t, etcd, prefix+patroni.KeyConfig, `{"synchronous_mode": true}`)
	acknowledge := func(lsn uint64) {
		mark := gate.Watermark{Position: gate.Position{Timeline: 1, LSN: lsn}}
		testetcd.Put(t, etcd, rec.n.GateKey(),
			gate.Record{Owner: "n1", LastOpened: "n1", PromiseMS: 1, State: gate.Open, Acked: mark}.Encode())
	}
	for loss, change := range map[string]func(rig){
		"":                              func(rig) {},
		"the archive has newer commits": rig.archiveNewerCommits,
		"could not be checked":          func(r rig) { r.breakAnswer("info") },
		"its WAL ends before":           func(rig) { acknowledge(2 * rigSegmentSize) },
	} {
		acknowledge(rigCheckpoint + recordSize)
		change(addRepository(t, rec.Recovery))
		source := rec.examineSource(t.Context())
		if source.Complete != (loss == "") || !strings.Contains(source.Text, loss) {
			t.Errorf("%q: status says %+v", loss, source)
		}
		for _, hasFlag := range []bool{false, true} {
			isRefused := loss != "" && !hasFlag
			p, _, err := rec.planRecovery(t.Context(), api.RecoverRequest{AllowDataLoss: hasFlag})
			if err != nil || p.Complete != source.Complete || p.Holds != source.Text || (p.Refusal != "") != isRefused {
				t.Errorf("%q, flag %t: the plan is %+v (%v)", loss, hasFlag, p, err)
			}
			_, err = rec.checkMove(t.Context(), api.SiteMoveRequest{AllowDataLoss: hasFlag})
			if (err != nil) != isRefused || isRefused && !strings.Contains(err.Error(), loss) {
				t.Errorf("%q, flag %t: the site move gets %v", loss, hasFlag, err)
			}
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := rec.checkRecovery(ctx, api.RecoverRequest{AllowDataLoss: true}); !errors.Is(err, context.Canceled) {
		t.Errorf("an interrupted recovery gets %v", err)
	}
	if _, err := rec.checkMove(ctx, api.SiteMoveRequest{AllowDataLoss: true}); !errors.Is(err, context.Canceled) {
		t.Errorf("an interrupted site move gets %v", err)
	}
}
