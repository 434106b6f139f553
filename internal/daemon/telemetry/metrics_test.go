package telemetry

import (
	"context"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/daemon/gatekeeper"
	"pgha/internal/gate"
	"pgha/internal/host/metrics"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/postgres"
)

func TestFailoverKind(t *testing.T) {
	for _, c := range []struct {
		name string
		f    gate.Failover
		want string
	}{
		{"the old primary handed over", gate.Failover{Kind: gate.Claim, Promote: time.Second}, gatekeeper.Switchover},
		{"it was taken from a silent one", gate.Failover{Kind: gate.Takeover, Detect: time.Second, Fence: time.Second},
			gatekeeper.Failover},
		{"an unplanned release", gate.Failover{Kind: gate.Claim, Loss: gate.LossNone}, gatekeeper.Failover},
		{"its PostgreSQL had died", gate.Failover{Kind: gate.Takeover}, gatekeeper.Failover},
		{"Patroni chose after the old one's session had ended",
			gate.Failover{Kind: gate.Claim, Detect: time.Second, Fence: time.Second}, gatekeeper.Failover},
	} {
		if got := gatekeeper.FailoverKind(c.f); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestReplayDelay(t *testing.T) {
	now := time.Unix(1000, 0)
	for _, c := range []struct {
		name        string
		primaryLSNs []uint64 // 5 seconds apart, the last 2 seconds ago
		want        time.Duration
	}{
		{"no sample", nil, 0},
		{"all is replayed", []uint64{80, 90, 100}, 0},
		{"behind since the last", []uint64{90, 100, 110}, 2 * time.Second},
		{"behind for longer", []uint64{90, 110, 120}, 7 * time.Second},
		{"the primary does not answer", []uint64{110, 120, 0}, 0},
		{"a primary that was lost had been further", []uint64{500, 90, 110}, 2 * time.Second},
	} {
		var samples []measurement
		for i, h := range c.primaryLSNs {
			samples = append(samples,
				measurement{Sample: api.Sample{At: now.Add(-2*time.Second - time.Duration(len(c.primaryLSNs)-1-i)*sampleInterval)},
					primaryLSN: h})
		}
		if got := replayDelay(samples, 100, now); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestStandbyLags(t *testing.T) {
	got := standbyLags([]postgres.Replica{
		{Name: "n2", State: "streaming", LagBytes: 9}, {Name: "n2", State: "catchup", LagBytes: 900},
		{Name: "n3", State: "startup", LagBytes: -1}, {Name: "copy", State: "backup", LagBytes: 5},
		{Name: "debezium", State: "streaming"},
	}, []cluster.Member{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}})
	if !maps.Equal(got, map[string]int64{"n2": 9}) {
		t.Errorf("standbys are %v", got)
	}
}

// A restore check that has not run yet must not be reported as failed.
func TestSetBackupMetrics(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	b := api.Backups{On: true, Since: at(100), From: at(200), To: at(900), Stored: 5}
	checked := b
	checked.Away, checked.Check = true, &api.RestoreCheck{Started: at(700), Duration: time.Minute, Problem: "x", LastWhole: at(600)}
	for _, tc := range []struct {
		b               *api.Backups
		present, absent string
	}{
		{nil, "", "pgha_backup_"},
		{&api.Backups{}, "", "pgha_backup_"},
		{&b, "restorable_to_timestamp_seconds 900;size_bytes 5;store_up 1;key_expiry_timestamp_seconds 2000;check_last_success_timestamp_seconds 100", "check_ok"},
		{&checked, "store_up 0;check_ok 0;check_last_success_timestamp_seconds 600;check_duration_seconds 60", ""},
	} {
		r, err := metrics.New(slog.New(slog.DiscardHandler),
			[]metrics.Component{{Name: "x", Read: func(_ context.Context, a *metrics.Recorder) error {
				setBackupMetrics(tc.b, at(2000), a)
				return nil
			}}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		r.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", http.NoBody))
		for _, want := range strings.Split(tc.present, ";") {
			if want != "" && !strings.Contains(w.Body.String(), "\npgha_backup_"+want+"\n") {
				t.Errorf("%+v: there is no %s", tc.b, want)
			}
		}
		if tc.absent != "" && strings.Contains(w.Body.String(), tc.absent) {
			t.Errorf("%+v: there is %s", tc.b, tc.absent)
		}
	}
}
