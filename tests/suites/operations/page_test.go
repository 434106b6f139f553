//go:build full

package operations

import (
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
	"pgha/tests/kit/wait"
)

// testWebPage uses a browser to log in, view the status and switch over. The page must keep updating after the host that served
// it is lost.
func (r *testRig) testWebPage(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	to := clustertest.OtherDataNode(from)
	password := strings.TrimSpace(r.MustRun(t, from, "admin-password"))
	b := openBrowser(t, r)
	pageURL := func(host string) string { return "https://" + r.Addr(host) + ":8432/" }

	b.open(pageURL(from))
	b.awaitText("h1", "Log in")
	login := func(password string) {
		t.Helper()
		b.do(chromedp.SetValue(chromedp.CSS("#password"), password))
		b.click("Log in")
	}
	login("guess")
	b.awaitText(".refusal", "Wrong user or password")
	login(password)
	b.awaitText(".verdict", "Healthy")
	b.awaitText(".writes", from+" accepts writes")
	b.do(chromedp.WaitVisible(chromedp.CSS(".plot canvas")))
	if hosts := b.requestedHosts(); !slices.Equal(hosts, []string{r.Addr(from) + ":8432"}) {
		t.Errorf("the page has asked %v", hosts)
	}
	b.awaitText(".todo", "Nothing.")
	b.awaitText(".checklist", "three hosts")
	b.checkLayouts("healthy")
	r.checkWaitChart(t, b)

	// The password grants read-only access. Actions need a link issued on a data node.
	b.click("Switch over")
	b.awaitText(".warning", "read-only")
	var link api.PageLink
	clustertest.Decode(t, r.MustRun(t, from, "page", "--json"), &link)
	b.open(link.URL)
	b.click("Switch over")
	b.awaitText("main", "Effect on clients")
	b.awaitText("h1", "from "+from+" to "+to) // the title of the daemon's plan
	b.checkLayouts("ask")
	b.click("Switch over")
	b.awaitText("main", "accepts writes")
	b.awaitText("main", "Done.")
	b.saveScreenshot("done")
	b.click("Back to overview")
	b.awaitText(".writes", to+" accepts writes")
	r.awaitEvent(t, "witness", api.EventOperation, "", "switchover is done")
	r.AwaitCommit(t, w)

	// Open the primary's page, then power off its host.
	b.open(pageURL(to))
	login(password)
	b.awaitText(".verdict", "Healthy")
	b.do(chromedp.WaitVisible(chromedp.CSS("body.polling"))) // the script has arrived
	if err := r.PowerOff(to); err != nil {
		t.Fatal(err)
	}
	b.awaitText("#away", to+" has not answered since")
	b.checkLayouts("failing")
	b.awaitText(".writes", from+" accepts writes")
	b.awaitText(".verdict", "Degraded")
	b.awaitText(".todo", "bring back "+to)
	b.do(chromedp.WaitVisible(chromedp.CSS(".writes.yes")))
	b.checkLayouts("degraded")
	r.AwaitCommit(t, w)
	if err := r.PowerOn(t.Context(), to); err != nil {
		t.Fatal(err)
	}
	b.awaitText(".seen", "seen by "+to+",")
	b.awaitText(".verdict", "Healthy")
	if !runAction(b, chromedp.Evaluate[bool](`document.getElementById("away").hidden`)) {
		t.Error("the page still says that its node does not answer")
	}
}

// lockIsDrawn is a script that looks for the legend's colour of lock waits in the chart.
const lockIsDrawn = `(() => {
	const figure = document.querySelector('[data-chart="active"]'), canvas = figure.querySelector("canvas");
	if (!canvas) return false;
	const colour = getComputedStyle(figure.querySelector(".wait-lock"), "::before").backgroundColor;
	const p = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height).data;
	return p.some((_, i) => i % 4 === 0 && p[i + 3] === 255 && "rgb(" + p.slice(i, i + 3).join(", ") + ")" === colour);
})()`

// checkWaitChart needs the primary's page to be open.
func (r *testRig) checkWaitChart(t *testing.T, b *browser) {
	lock := startLockWait(t, r.Cluster)
	b.awaitText(".wait-lock", "Lock 1")
	wait.Until(t, "the lock wait in the chart", func() bool { return runAction(b, chromedp.Evaluate[bool](lockIsDrawn)) })
	if strings.Contains(runAction(b, chromedp.Evaluate[string](`document.documentElement.outerHTML`)), "pg_advisory") {
		t.Error("the page contains a query")
	}
	b.checkLayouts("waits")
	lock.terminateBlocker(t, r.Cluster)
}
