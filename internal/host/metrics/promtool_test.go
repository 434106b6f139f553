//go:build full

package metrics

import (
	"context"
	"log/slog"
	"os/exec"
	"strings"
	"testing"
)

// TestPromtool lints a scrape of all metrics with promtool.
func TestPromtool(t *testing.T) {
	r, err := New(slog.New(slog.DiscardHandler), []Component{{"all", func(_ context.Context, a *Recorder) error {
		for _, f := range Families() {
			if _, ok := a.descs[f.Name]; ok && f.Name != scrapeOK {
				a.Set(f.Name, 1, append([]string{}, f.Labels...)...)
			}
		}
		return nil
	}}}, NewRenewals())
	if err != nil {
		t.Fatal(err)
	}
	text := scrape(t, r)
	for _, f := range Families() {
		if !strings.Contains(text, "# TYPE "+f.Name+" "+string(f.Type)+"\n") {
			t.Errorf("%s is not served as a %s", f.Name, f.Type)
		}
	}
	cmd := exec.Command("promtool", "check", "metrics")
	cmd.Stdin = strings.NewReader(text)
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("promtool check metrics (Debian package prometheus): %v\n%s", err, out)
	}
}
