//go:build full && extended

package backups

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"pgha/internal/ops/backup/repository"
	"pgha/tests/kit/clustertest"
)

// testPointAfterLostReplica makes the archiver fail and fall asleep just before pgha gives up the lost replica's repository.
func testPointAfterLostReplica(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	clustertest.Must(t, c.PowerOff(replica))
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		delay := repository.PeerSilenceTimeout - 25*time.Second
		lateSwitch := fmt.Sprintf("SELECT pg_sleep(%.0f), pg_logical_emit_message(false, 'test', ''), pg_switch_wal()",
			delay.Seconds())
		if _, err := c.Pgha(t.Context(), primary, "psql", "-Xc", lateSwitch); err != nil {
			t.Error(err)
		}
	})
	if out := c.MustRun(t, primary, "backup", "point", "replica lost", "--json"); !strings.Contains(out, "replica lost") {
		t.Errorf("the restore point is %s", out)
	}
	clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), replica))
	c.AwaitHealthy(t)
}
