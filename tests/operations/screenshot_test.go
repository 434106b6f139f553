//go:build full && extended

package operations

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"pgha/api"
	"pgha/tests/clustertest"
	"pgha/tests/testbed"
)

// chartFillTime is how long the client writes before and after the failover, so that the charts have several samples.
const chartFillTime = 30 * time.Second

// TestFailoverScreenshot saves the web page after a power cut of the primary to PGHA_FAILOVER_IMAGE, for make screenshot.
func TestFailoverScreenshot(t *testing.T) {
	r := &testRig{Cluster: clustertest.New(t, bin)}
	r.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime())
	r.AwaitRestorable(t, "n1")
	r.MustRun(t, "n1", "backup", "check", "--now", "--json")
	from := r.AwaitHealthy(t).Leader
	to := clustertest.OtherDataNode(from)
	w, err := r.StartWriter(t.Context(), r.NextID(), from, to)
	clustertest.Must(t, err)
	defer w.Stop()
	r.fillCharts(t, w)

	clustertest.Must(t, r.PowerOff(from))
	r.AwaitStatus(t, to, "the failover", func(s api.Status) bool { return s.Leader == to })
	r.fillCharts(t, w)

	b := openBrowser(t, r)
	var link api.PageLink
	clustertest.Decode(t, r.MustRun(t, to, "page", "--json"), &link)
	b.open(link.URL)
	for _, selector := range []string{".state.degraded", ".failovers > li", ".plot canvas"} {
		b.do(chromedp.WaitVisible(chromedp.CSS(selector)))
	}
	// Crop the page above the node details and events.
	height := runAction(b, chromedp.Evaluate[int64](`Math.floor(document.getElementById("h-nodes").closest("section").offsetTop)`))
	b.do(chromedp.EmulateViewport(1240, height))
	b.open("https://" + r.Addr(to) + ":8432/") // draws the charts at the final size
	b.do(chromedp.WaitVisible(chromedp.CSS(".plot canvas")))
	path := cmp.Or(os.Getenv("PGHA_FAILOVER_IMAGE"), filepath.Join(t.ArtifactDir(), "failover.png"))
	clustertest.Must(t, os.WriteFile(path, runAction(b, chromedp.CaptureScreenshot()), 0o644))
}

// fillCharts waits until the client has kept committing for chartFillTime.
func (r *testRig) fillCharts(t *testing.T, w *testbed.Writer) {
	t.Helper()
	for start := time.Now(); time.Since(start) < chartFillTime; {
		r.AwaitCommit(t, w)
	}
}
