//go:build integration || full

package daemon

import (
	"fmt"
	"testing"
	"time"

	"pgha/internal/node"
)

func TestFutureEventsDoNotHideNewOnes(t *testing.T) {
	n := openTestDaemon(t)
	client := startSingleEtcd(t, n).Client()
	for i, at := range []time.Time{time.Now(), time.Now().AddDate(1, 0, 0), time.Now().Add(time.Second)} {
		key := fmt.Sprintf("%s%s/%020d-n1", node.EventPrefix, n.State.ClusterID, at.UnixNano())
		if _, err := client.Put(t.Context(), key, fmt.Sprintf(`{"at":%q,"text":"%d"}`, at.Format(time.RFC3339), i)); err != nil {
			t.Fatal(err)
		}
	}
	events, _, err := n.Events(t.Context(), time.Time{}, 2)
	if err != nil || len(events) != 2 || events[0].Text != "1" || events[1].Text != "2" {
		t.Errorf("the last two events are %v: %v", events, err)
	}
}
