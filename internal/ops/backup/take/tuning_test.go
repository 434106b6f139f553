package take

import (
	"errors"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/pace"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

func TestDecideBlocks(t *testing.T) {
	type answer = node.Result[installedRelease]
	current := answer{Value: installedRelease{"2.55.1"}}
	for release, want := range map[string]bool{"": false, "2.45": false, "2.54.2": false, "2.55.0": true, "2.100.0": true, "3.0": true} {
		if got := decideBlocks(map[string]answer{"n1": current, "n2": {Value: installedRelease{release}}}); got != want {
			t.Errorf("with pgBackRest %q on the other node: %v", release, got)
		}
	}
	if decideBlocks(nil) || decideBlocks(map[string]answer{"n1": current, "n2": {Err: errors.New("unknown task")}}) {
		t.Error("blocks are used although a node's version is unknown")
	}
}

func TestArchiveTimeout(t *testing.T) {
	for size, want := range map[int64]time.Duration{30 << 20: time.Minute, 5 << 30: 6 * time.Minute, 1 << 50: 20 * time.Minute} {
		if got := archiveTimeout(size); got != want {
			t.Errorf("%d bytes: got %s, want %s", size, got, want)
		}
	}
}

func TestDecideShare(t *testing.T) {
	for _, c := range []struct {
		routine bool
		bytes   int64
		earlier int
		want    pace.Share
	}{
		{true, 1 << 40, 1, pace.Scheduled}, {false, 1 << 40, 1, pace.Manual},
		{true, 1 << 40, 0, pace.Unlimited}, {true, 1 << 20, 1, pace.Unlimited},
	} {
		if got := decideShare(Request{Routine: c.routine}, c.bytes, make([]pgbackrest.Backup, c.earlier)); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestLabelZoneSuitsOlderPeers(t *testing.T) {
	now := time.Now().In(time.FixedZone("west", -8*3600))
	members := []cluster.Member{{Version: api.Version}, {Version: "0.3.0"}}
	if same, mixed := labelZone(members[:1], now), labelZone(members, now); same != 0 || mixed != -8*time.Hour {
		t.Errorf("with one version %s, with two %s", same, mixed)
	}
}
