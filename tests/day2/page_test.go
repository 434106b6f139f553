//go:build full

package day2

import (
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

// page does in a browser what a person does who is woken at night: log in, look,
// hand the primary over, and go on looking while the host of the page is lost.
func (r *rig) page(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	to := clustertest.OtherDataNode(from)
	password := strings.TrimSpace(r.MustRun(t, from, "admin-password"))
	b := openBrowser(t, r)
	at := func(host string) string { return "https://" + r.Addr(host) + ":8432/" }

	b.open(at(from))
	b.sees("h1", "Log in")
	login := func(password string) {
		t.Helper()
		b.do(chromedp.SetValue(chromedp.CSS("#password"), password))
		b.click("Log in")
	}
	login("guess")
	b.sees(".refusal", "Wrong user or password")
	login(password)
	b.sees("h1", "Healthy")
	b.sees(".facts", from+" takes them")
	b.do(chromedp.WaitVisible(chromedp.CSS(".plot canvas")))
	if hosts := b.asks(); !slices.Equal(hosts, []string{r.Addr(from) + ":8432"}) {
		t.Errorf("the page has asked %v", hosts)
	}
	b.looks("healthy")

	// The password is for looking; a link from a data node for more.
	b.click("Switch over")
	b.sees(".warning", "for looking only")
	var link api.PageLink
	clustertest.Decode(t, r.MustRun(t, from, "page", "--json"), &link)
	b.open(link.URL)
	b.click("Switch over")
	b.sees("main", "What clients notice")
	b.looks("ask")
	b.click("Switch over")
	b.sees("main", "takes writes")
	b.sees("main", "Done.")
	b.keep("done")
	b.click("The cluster's page")
	b.sees(".facts", to+" takes them")
	r.told(t, "witness", api.EventOperation, "", "switchover is done")
	r.AwaitCommit(t, w)

	// The page of the primary, whose host is lost.
	b.open(at(to))
	login(password)
	b.sees("h1", "Healthy")
	if err := r.PowerOff(to); err != nil {
		t.Fatal(err)
	}
	b.sees("#away", to+" has not answered since")
	b.looks("failing")
	b.sees(".facts", from+" takes them")
	b.sees("h1", "Degraded")
	b.sees(".todo", "bring back "+to)
	b.looks("degraded")
	r.AwaitCommit(t, w)
	if err := r.PowerOn(t.Context(), to); err != nil {
		t.Fatal(err)
	}
	b.sees(".seen", "as "+to+" sees it")
	b.sees("h1", "Healthy")
	if !run(b, chromedp.Evaluate[bool](`document.getElementById("away").hidden`)) {
		t.Error("the page still says that its node does not answer")
	}
}
