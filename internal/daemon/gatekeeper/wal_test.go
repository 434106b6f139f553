package gatekeeper

import (
	"testing"

	"pgha/internal/pg/postgres"
)

func TestAcknowledgedLSN(t *testing.T) {
	for _, c := range []struct {
		name, standbyNames string
		replicas           []postgres.Replica
		want               uint64
	}{
		{"alone", "", nil, 9000},
		{"an asynchronous replica", "", []postgres.Replica{{SyncState: "async", LagBytes: 5000}}, 9000},
		{"the standby lags", "n2", []postgres.Replica{{SyncState: "sync", LagBytes: 5000}}, 5000},
		{"the local disk lags", "n2", []postgres.Replica{{SyncState: "sync"}}, 9000},
		{"the slower of two", "2 (n2,n3)", []postgres.Replica{{SyncState: "sync", LagBytes: 5000}, {SyncState: "sync"}}, 5000},
		{"the standby is disconnected", "n2", []postgres.Replica{{SyncState: "async"}}, 0},
		{"the standby has not replied", "n2", []postgres.Replica{{SyncState: "sync", LagBytes: -1}}, 0},
		{"a page boundary", "n2", []postgres.Replica{{SyncState: "sync", LagBytes: 10000 - 8192}}, 0},
	} {
		p := postgres.Probe{WriteLSN: 10000, FlushLSN: 9000, StandbyNames: c.standbyNames, Replicas: c.replicas}
		if got := acknowledgedLSN(p); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}
