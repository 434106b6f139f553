package embedded

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

type fakeClock struct{ at time.Time }

func (c *fakeClock) Now() time.Time                       { return c.at }
func (c *fakeClock) NewTicker(time.Duration) *time.Ticker { panic("not used") }

// A repeated message about one peer is logged immediately, then once a minute with a count. All repeats appear at Debug.
func TestRepeatedMessagesAreRateLimited(t *testing.T) {
	var out bytes.Buffer
	var stopping atomic.Bool
	h := slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})
	now := &fakeClock{at: time.Unix(1_800_000_000, 0)}
	lg := newZap(h, &stopping, zapcore.WriteThenPanic).WithOptions(zap.WithClock(now))
	const dropped = "dropped internal Raft message since sending buffer is full"
	var got []string
	logAfter := func(after time.Duration, f func()) {
		now.at = now.at.Add(after)
		out.Reset()
		f()
		_, line, _ := strings.Cut(strings.TrimSpace(out.String()), " ")
		got = append(got, strings.ReplaceAll(line, `"`+dropped+`"`, "dropped"))
	}
	drop := func(peer string) func() { return func() { lg.Warn(dropped, zap.String("remote-peer-id", peer)) } }
	logAfter(0, drop("a"))
	logAfter(time.Second, drop("a"))
	logAfter(0, drop("b"))
	logAfter(0, func() { lg.With(zap.Int("n", 1)).Warn(dropped, zap.String("remote-peer-id", "a")) })
	logAfter(0, func() { lg.Warn("other", zap.String("remote-peer-id", "a")) })
	logAfter(58*time.Second, drop("a"))
	logAfter(time.Second, drop("a"))
	logAfter(time.Second, drop("a"))
	logAfter(time.Minute, drop("a"))
	logAfter(time.Hour, drop("a"))
	for range 2 {
		logAfter(0, func() { lg.Info("as always") })
	}
	want := []string{
		"level=WARN msg=dropped remote-peer-id=a",
		"level=DEBUG msg=dropped remote-peer-id=a",
		"level=WARN msg=dropped remote-peer-id=b",
		"level=DEBUG msg=dropped n=1 remote-peer-id=a",
		"level=WARN msg=other remote-peer-id=a",
		"level=DEBUG msg=dropped remote-peer-id=a",
		"level=WARN msg=dropped remote-peer-id=a repeated=3",
		"level=DEBUG msg=dropped remote-peer-id=a",
		"level=WARN msg=dropped remote-peer-id=a repeated=1",
		"level=WARN msg=dropped remote-peer-id=a",
		`level=DEBUG msg="as always"`,
		`level=DEBUG msg="as always"`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("lines (-want +got):\n%s", diff)
	}
	limiter := &logLimiter{entries: map[string]*limiterEntry{}}
	for i := range 3 * maxLimiterEntries {
		limiter.throttle(fmt.Sprint(i), "", now.at)
	}
	if len(limiter.entries) > maxLimiterEntries {
		t.Errorf("%d messages are remembered", len(limiter.entries))
	}
}
