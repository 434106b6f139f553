//go:build full && extended

package operations

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
	"pgha/tests/kit/wait"
)

// chartFillTime is how long the client writes before and after the failover, so that the charts have several samples.
const chartFillTime = 30 * time.Second

// TestFailoverScreenshot saves the web page after a power cut of the primary to PGHA_FAILOVER_IMAGE, for make screenshot.
// It then checks the page's answers while the nodes fail one by one.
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
	for _, selector := range []string{".state.critical", ".failovers > li", ".plot canvas"} {
		b.do(chromedp.WaitVisible(chromedp.CSS(selector)))
	}
	b.awaitAnswers("failover", "Clients can write", "bring back "+from)
	// Crop the page below the picture of the cluster.
	height := runAction(b, chromedp.Evaluate[int64](`Math.floor(document.getElementById("h-databases").closest("section").offsetTop)`))
	b.do(chromedp.EmulateViewport(1280, height))
	b.open("https://" + r.Addr(to) + ":8432/") // draws the charts at the final size
	b.do(chromedp.WaitVisible(chromedp.CSS(".plot canvas")))
	path := cmp.Or(os.Getenv("PGHA_FAILOVER_IMAGE"), filepath.Join(t.ArtifactDir(), "failover.png"))
	clustertest.Must(t, os.WriteFile(path, runAction(b, chromedp.CaptureScreenshot()), 0o644))

	clustertest.Must(t, r.PowerOn(t.Context(), from))
	r.checkAnswersDuringOutage(t, b, to)
}

// checkAnswersDuringOutage needs the primary's page to be open.
func (r *testRig) checkAnswersDuringOutage(t *testing.T, b *browser, primary string) {
	replica := clustertest.OtherDataNode(primary)
	r.AwaitHealthy(t)
	r.MustRun(t, primary, "config", "set", "--yes", "strict=on")
	b.awaitAnswers("strict", "Clients can write", "Nothing.")
	togglePolling := chromedp.Evaluate[bool](`document.body.classList.toggle("polling")`)
	runAction(b, togglePolling) // as if the script had never arrived
	b.awaitAnswers("no-script", "Unknown whether clients can write", "out of date")
	runAction(b, togglePolling)
	clustertest.Must(t, r.PowerOff(replica))
	b.awaitAnswers("commits-wait", "Clients cannot write", "bring back "+replica)
	clustertest.Must(t, r.PowerOff("witness"))
	b.awaitAnswers("no-quorum", "Clients cannot write through "+primary, "bring back "+replica)
	clustertest.Must(t, r.PowerOff(primary))
	b.awaitText("#away", "no other node answers")
	b.awaitAnswers("stale", "Unknown whether clients can write", "out of date")
}

// answersAreVisible is a script that looks for a heading and a first remedy that need no scrolling.
const answersAreVisible = `(() => {
	const first = (selector) => [...document.querySelectorAll(selector)].find((e) => e.checkVisibility({visibilityProperty: true}));
	const remedy = first(".todo li");
	return first("h1").innerText === %q && remedy.innerText.includes(%q) &&
		remedy.getBoundingClientRect().bottom < innerHeight && document.documentElement.scrollWidth <= innerWidth;
})()`

// awaitAnswers waits for the page's two answers on a phone, and then on a desktop.
func (b *browser) awaitAnswers(name, heading, remedy string) {
	b.t.Helper()
	script := fmt.Sprintf(answersAreVisible, heading, remedy)
	for _, width := range []int64{390, 1280} {
		b.do(chromedp.EmulateViewport(width, 660))
		label := fmt.Sprintf("%s-%d", name, width)
		wait.ForSuccess(b.t, "the answers of the page "+label, func(context.Context) error {
			if runAction(b, chromedp.Evaluate[bool](script)) {
				return nil
			}
			return fmt.Errorf("it begins with %.800q", runAction(b, chromedp.Evaluate[string](`document.body.innerText`)))
		})
		b.saveScreenshot(label)
	}
}

// fillCharts waits until the client has kept committing for chartFillTime.
func (r *testRig) fillCharts(t *testing.T, w *testbed.Writer) {
	t.Helper()
	for start := time.Now(); time.Since(start) < chartFillTime; {
		r.AwaitCommit(t, w)
	}
}
