package gatekeeper

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/poll"
	"pgha/internal/gate"
	"pgha/internal/pg/postgres"
)

// acknowledgedLSN returns the position up to which a primary's commits no longer wait for any disk or
// synchronous standby, or 0 if the probe does not show one.
func acknowledgedLSN(p postgres.Probe) uint64 {
	lsn := p.FlushLSN
	if p.StandbyNames != "" {
		lsn = min(lsn, p.ConfirmedLSN())
	}
	// WAL is flushed and sent in whole records or whole pages. A page may end inside a record,
	// and a restarted server would never report that position.
	if lsn%pgdata.WALPageSize == 0 {
		return 0
	}
	return lsn
}

// endOfWAL returns the end of the WAL on this node's disk.
func (k *Keeper) endOfWAL(p postgres.Probe) gate.Position {
	end := gate.Position{Timeline: p.Timeline, LSN: max(p.FlushLSN, p.ReceivedLSN)}
	// Without a WAL receiver the probe's timeline is that of the control file, which lags behind a timeline switch.
	if p.Kind == postgres.Recovery && !p.Streaming && end.Timeline < k.Gate.Status().Acked.Timeline {
		end.Timeline = max(end.Timeline, int(pgdata.NewestTimeline(k.n.Config.Postgres.DataDir)))
	}
	return end
}

// serveWatermark gives Patroni the timeline and LSN up to which commits may have been acknowledged, both 0 if that is unknown.
func (k *Keeper) serveWatermark(w http.ResponseWriter, r *http.Request) {
	read, err := k.n.GateStore().Do(r.Context(), gate.Op{Kind: gate.Read})
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	mark := read.View.Watermark()
	fmt.Fprintln(w, mark.Timeline, mark.LSN)
}

// decideMayLead answers Patroni before it takes the leader key or writes the sync key: 200 if this node may lead, 409 if it must leave
// the key to another, and 503 if that is not known yet. A refusal just before the promotion would come too late: by then the sync
// key excludes all other nodes.
func decideMayLead(wal gate.WALCheck, etcdVerified bool, etcdBlocker string) (status int, reason string) {
	switch {
	case etcdBlocker != "":
		return http.StatusConflict, etcdBlocker
	case wal.Refusal != "" && wal.Behind:
		return http.StatusConflict, wal.Refusal
	case wal.Refusal != "":
		return http.StatusServiceUnavailable, wal.Refusal
	case !etcdVerified:
		return http.StatusServiceUnavailable, reasonEtcdUnverified
	}
	return http.StatusOK, ""
}

// serveWALCheck gives Patroni the answer of [decideMayLead].
func (k *Keeper) serveWALCheck(w http.ResponseWriter, r *http.Request) {
	// The last probe or etcd read may be older than Patroni's, so a refusal for the WAL waits for new ones.
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
	defer cancel()
	wal := k.Gate.CheckWAL()
	for wal.Refusal != "" && k.deps.EtcdBlocker() == "" {
		k.speedUpPolling()
		k.Gate.Kick()
		if !poll.Sleep(ctx, 20*time.Millisecond) {
			break
		}
		wal = k.Gate.CheckWAL()
	}
	verified := k.deps.EtcdVerified() // read before the blocker, which a comparison of the etcd data stores first
	if status, reason := decideMayLead(wal, verified, k.deps.EtcdBlocker()); status != http.StatusOK {
		http.Error(w, reason, status)
	}
}
