//go:build full

package operations

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// browser is a headless Chromium that can reach only the lab.
type browser struct {
	t             *testing.T
	ctx           context.Context
	screenshotDir string
}

// openBrowser starts a browser with an empty profile.
func openBrowser(t *testing.T, r *testRig) *browser {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil || strings.HasPrefix(path, "/snap/") { // a snap has its own /tmp
		path, err = exec.LookPath("google-chrome")
	}
	if err != nil {
		t.Fatalf("%v: make deps installs Chromium on Debian; on Ubuntu, install Google Chrome", err)
	}
	opts := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.ExecPath(path), chromedp.ProxyServer("http://"+r.startProxy(t)), chromedp.Flag("proxy-bypass-list", "<-loopback>"),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-gpu", true),
		chromedp.Flag("ignore-certificate-errors", true), // the cluster has a private CA
		chromedp.WindowSize(1240, 1000), chromedp.WSURLReadTimeout(clustertest.Timeout),
	)
	if os.Geteuid() == 0 { // Chromium's sandbox does not work as root
		opts = append(opts, chromedp.NoSandbox)
	}
	ctx, cancelAllocator := chromedp.NewExecAllocator(context.Background(), opts...)
	ctx, cancelBrowser := chromedp.NewContext(ctx)
	t.Cleanup(func() {
		cancelBrowser()
		cancelAllocator()
	})
	b := &browser{t: t, ctx: ctx, screenshotDir: os.Getenv("PGHA_SCREENSHOTS")}
	if b.screenshotDir == "" {
		b.screenshotDir = t.ArtifactDir()
	}
	if err := os.MkdirAll(b.screenshotDir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil { // starts Chromium for the lifetime of ctx
		t.Fatalf("start Chromium: %v", err)
	}
	return b
}

// startProxy starts a proxy that forwards only to the cluster's nodes, which blocks the browser's own background traffic.
func (r *testRig) startProxy(t *testing.T) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	nodes := []string{r.Addr("n1") + ":8432", r.Addr("n2") + ":8432", r.Addr("witness") + ":8432"}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer func() { _ = client.Close() }()
				in := bufio.NewReader(client)
				req, err := http.ReadRequest(in)
				if err != nil {
					return
				}
				if req.Method != http.MethodConnect || !slices.Contains(nodes, req.Host) {
					_, _ = io.WriteString(client, "HTTP/1.1 403 Forbidden\r\n\r\n")
					return
				}
				upstream, err := r.Lab.Dial(t.Context(), "tcp", req.Host)
				if err != nil {
					_, _ = io.WriteString(client, "HTTP/1.1 502 Bad Gateway\r\n\r\n")
					return
				}
				defer func() { _ = upstream.Close() }()
				_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
				go func() {
					_, _ = io.Copy(upstream, in)
					_ = upstream.Close()
				}()
				_, _ = io.Copy(client, upstream)
			}()
		}
	}()
	return l.Addr().String()
}

// do runs browser actions and fails the test on error or timeout.
func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	runAction(b, chromedp.Steps(steps...))
}

// runAction is like do for an action that returns a value.
func runAction[T any](b *browser, a chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, clustertest.Timeout)
	defer cancel()
	v, err := chromedp.Run(ctx, a)
	if err != nil {
		b.saveScreenshot(failureScreenshot)
		b.t.Fatalf("the browser: %v", err)
	}
	return v
}

func (b *browser) open(url string) {
	b.t.Helper()
	b.do(chromedp.Navigate(url), chromedp.WaitVisible(chromedp.CSS("main")))
}

func (b *browser) awaitText(selector, text string) {
	b.t.Helper()
	var last string
	for deadline := time.Now().Add(clustertest.Timeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		last = runAction(b, chromedp.Evaluate[string](fmt.Sprintf(`document.querySelector(%q)?.innerText ?? ""`, selector)))
		if strings.Contains(last, text) {
			return
		}
	}
	b.saveScreenshot(failureScreenshot)
	b.t.Fatalf("%s shows %q, not %q", selector, last, text)
}

// requestedHosts returns the hosts from which the page has requested resources.
func (b *browser) requestedHosts() []string {
	b.t.Helper()
	return runAction(b, chromedp.Evaluate[[]string](`[...new Set(performance.getEntriesByType("resource").map((e) => new URL(e.name).host))]`))
}

// click clicks on the link or button with the text.
func (b *browser) click(text string) {
	b.t.Helper()
	b.do(chromedp.Click(chromedp.Search(fmt.Sprintf(`//main//*[self::a or self::button][normalize-space()=%q]`, text))))
}

const failureScreenshot = "failed"

// saveScreenshot saves a screenshot after a failure, or if PGHA_SCREENSHOTS is set.
func (b *browser) saveScreenshot(name string) {
	b.t.Helper()
	if name != failureScreenshot && os.Getenv("PGHA_SCREENSHOTS") == "" {
		return
	}
	ctx, cancel := context.WithTimeout(b.ctx, clustertest.Timeout)
	defer cancel()
	image, err := chromedp.Run(ctx, chromedp.FullScreenshot(100))
	if err != nil {
		b.t.Errorf("take a picture of the page: %v", err)
		return
	}
	path := filepath.Join(b.screenshotDir, "page-"+name+".png")
	if err := os.WriteFile(path, image, 0o644); err != nil {
		b.t.Fatal(err)
	}
	b.t.Logf("what the browser shows is in %s", path)
}

// checkLayouts captures the light, dark and phone layouts, and checks that the phone layout needs no horizontal scrolling.
func (b *browser) checkLayouts(name string) {
	b.t.Helper()
	scheme := func(s string) chromedp.Action[chromedp.Void] {
		return chromedp.Func(func(ctx context.Context, to *chromedp.Target) error {
			_, err := cdp.Call(ctx, to, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
				{Name: "prefers-color-scheme", Value: s}, {Name: "prefers-reduced-motion", Value: "reduce"}, // no animations in screenshots
			}})
			return err
		})
	}
	b.do(scheme("light"))
	b.saveScreenshot(name + "-light")
	b.do(scheme("dark"))
	b.saveScreenshot(name + "-dark")
	b.do(scheme("light"), chromedp.EmulateViewport(360, 740, chromedp.EmulateScale(2), chromedp.EmulateMobile))
	// The charts keep their width until the next frame.
	err := testbed.Until(timeoutCtx(b.t, clustertest.Timeout), "the page "+name+" to fit a phone of 360 pixels", func() error {
		if width := runAction(b, chromedp.Evaluate[int](`document.documentElement.scrollWidth`)); width > 360 {
			return fmt.Errorf("it is %d wide", width)
		}
		return nil
	})
	if err != nil {
		b.t.Error(err)
	}
	b.saveScreenshot(name + "-phone")
	b.do(chromedp.EmulateReset(), chromedp.EmulateViewport(1240, 1000))
}
