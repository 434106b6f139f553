//go:build full

package day2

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

	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

// browser is a headless Chromium whose way leads into the lab, and nowhere else.
type browser struct {
	t    *testing.T
	ctx  context.Context
	shot string // the directory for screenshots
}

// openBrowser starts one with an empty profile.
func openBrowser(t *testing.T, r *rig) *browser {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("%v: make deps installs it", err)
	}
	opts := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.ExecPath(path), chromedp.ProxyServer("http://"+r.proxy(t)), chromedp.Flag("proxy-bypass-list", "<-loopback>"),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-gpu", true),
		chromedp.Flag("ignore-certificate-errors", true), // its CA is the cluster's own
		chromedp.WindowSize(1240, 1000), chromedp.WSURLReadTimeout(clustertest.Timeout),
	)
	if os.Geteuid() == 0 { // it starts as root only without
		opts = append(opts, chromedp.NoSandbox)
	}
	ctx, end := chromedp.NewExecAllocator(context.Background(), opts...)
	ctx, quit := chromedp.NewContext(ctx)
	t.Cleanup(func() {
		quit()
		end()
	})
	b := &browser{t: t, ctx: ctx, shot: os.Getenv("PGHA_SCREENSHOTS")}
	if b.shot == "" {
		b.shot = t.ArtifactDir()
	}
	if err := os.MkdirAll(b.shot, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil { // it starts now, and lives as long as ctx
		t.Fatalf("start Chromium: %v", err)
	}
	return b
}

// proxy carries connections to the cluster's nodes, and no others: a browser has
// business of its own in the world.
func (r *rig) proxy(t *testing.T) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	nodes := []string{r.Addr("n1") + ":8432", r.Addr("n2") + ":8432", r.Addr("witness") + ":8432"}
	go func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer func() { _ = from.Close() }()
				in := bufio.NewReader(from)
				req, err := http.ReadRequest(in)
				if err != nil {
					return
				}
				if req.Method != http.MethodConnect || !slices.Contains(nodes, req.Host) {
					_, _ = io.WriteString(from, "HTTP/1.1 403 Forbidden\r\n\r\n")
					return
				}
				to, err := r.Lab.Dial(t.Context(), "tcp", req.Host)
				if err != nil {
					_, _ = io.WriteString(from, "HTTP/1.1 502 Bad Gateway\r\n\r\n")
					return
				}
				defer func() { _ = to.Close() }()
				_, _ = io.WriteString(from, "HTTP/1.1 200 OK\r\n\r\n")
				go func() {
					_, _ = io.Copy(to, in)
					_ = to.Close()
				}()
				_, _ = io.Copy(from, to)
			}()
		}
	}()
	return l.Addr().String()
}

// do has the browser do something, which must succeed in time.
func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	run(b, chromedp.Steps(steps...))
}

// run is do for what has a result.
func run[T any](b *browser, a chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, clustertest.Timeout)
	defer cancel()
	v, err := chromedp.Run(ctx, a)
	if err != nil {
		b.keep(failed)
		b.t.Fatalf("the browser: %v", err)
	}
	return v
}

// open goes to a page of a node.
func (b *browser) open(url string) {
	b.t.Helper()
	b.do(chromedp.Navigate(url), chromedp.WaitVisible(chromedp.CSS("main")))
}

// sees waits until the element shows the text.
func (b *browser) sees(selector, text string) {
	b.t.Helper()
	var last string
	for end := time.Now().Add(clustertest.Timeout); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		last = run(b, chromedp.Evaluate[string](fmt.Sprintf(`document.querySelector(%q)?.innerText ?? ""`, selector)))
		if strings.Contains(last, text) {
			return
		}
	}
	b.keep(failed)
	b.t.Fatalf("%s shows %q, not %q", selector, last, text)
}

// asks returns the hosts from which the page has had, or wanted, anything.
func (b *browser) asks() []string {
	b.t.Helper()
	return run(b, chromedp.Evaluate[[]string](`[...new Set(performance.getEntriesByType("resource").map((e) => new URL(e.name).host))]`))
}

// click clicks on the link or button with the text.
func (b *browser) click(text string) {
	b.t.Helper()
	b.do(chromedp.Click(chromedp.Search(fmt.Sprintf(`//main//*[self::a or self::button][normalize-space()=%q]`, text))))
}

const failed = "failed"

// keep stores what the browser shows, if it has failed or somebody wants to see it.
func (b *browser) keep(name string) {
	b.t.Helper()
	if name != failed && os.Getenv("PGHA_SCREENSHOTS") == "" {
		return
	}
	ctx, cancel := context.WithTimeout(b.ctx, clustertest.Timeout)
	defer cancel()
	image, err := chromedp.Run(ctx, chromedp.FullScreenshot(100))
	if err != nil {
		b.t.Errorf("take a picture of the page: %v", err)
		return
	}
	path := filepath.Join(b.shot, "page-"+name+".png")
	if err := os.WriteFile(path, image, 0o644); err != nil {
		b.t.Fatal(err)
	}
	b.t.Logf("what the browser shows is in %s", path)
}

// looks stores what is shown in light, in dark, and on a phone, which must not have
// to be scrolled sideways.
func (b *browser) looks(name string) {
	b.t.Helper()
	scheme := func(s string) chromedp.Action[chromedp.Void] {
		return chromedp.Func(func(ctx context.Context, to *chromedp.Target) error {
			_, err := cdp.Call(ctx, to, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
				{Name: "prefers-color-scheme", Value: s}, {Name: "prefers-reduced-motion", Value: "reduce"}, // nothing is on its way in a picture
			}})
			return err
		})
	}
	b.do(scheme("light"))
	b.keep(name + "-light")
	b.do(scheme("dark"))
	b.keep(name + "-dark")
	b.do(scheme("light"), chromedp.EmulateViewport(360, 740, chromedp.EmulateScale(2), chromedp.EmulateMobile))
	// The curves keep their width until the browser's next frame.
	err := testbed.Until(within(b.t, clustertest.Timeout), "the page "+name+" to fit a phone of 360 pixels", func() error {
		if wide := run(b, chromedp.Evaluate[int](`document.documentElement.scrollWidth`)); wide > 360 {
			return fmt.Errorf("it is %d wide", wide)
		}
		return nil
	})
	if err != nil {
		b.t.Error(err)
	}
	b.keep(name + "-phone")
	b.do(chromedp.EmulateReset(), chromedp.EmulateViewport(1240, 1000))
}
