package embedded

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// zapCore forwards etcd's log to slog. Info and Debug are lowered one level, because they are too verbose for operators.
type zapCore struct {
	h        slog.Handler
	stopping *atomic.Bool
	limiter  *logLimiter
}

func newZap(h slog.Handler, stopping *atomic.Bool, hook zapcore.CheckWriteHook) *zap.Logger {
	return zap.New(&zapCore{h: h, stopping: stopping, limiter: &logLimiter{entries: map[string]*limiterEntry{}}},
		zap.WithFatalHook(hook), zap.WithPanicHook(hook))
}

// repeatLogInterval rate-limits each message per peer. An unreachable member causes several per second.
const repeatLogInterval = time.Minute

// logLimiter tracks recent log entries by message and peer.
type logLimiter struct {
	mu      sync.Mutex
	entries map[string]*limiterEntry
}

type limiterEntry struct {
	loggedAt   time.Time
	suppressed int // since loggedAt
}

// maxLimiterEntries bounds memory use when messages are all distinct.
const maxLimiterEntries = 1000

// throttle reports whether to suppress a message and, if not, how many repeats were suppressed before it.
func (l *logLimiter) throttle(message, peer string, at time.Time) (suppress bool, suppressed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := message + "\n" + peer
	r := l.entries[key]
	if r != nil && at.Sub(r.loggedAt) < repeatLogInterval {
		r.suppressed++
		return true, 0
	}
	if r == nil && len(l.entries) == maxLimiterEntries {
		clear(l.entries)
	}
	if r != nil {
		suppressed = r.suppressed
	}
	l.entries[key] = &limiterEntry{loggedAt: at}
	return false, suppressed
}

func slogLevel(l zapcore.Level) slog.Level {
	switch {
	case l < zapcore.InfoLevel:
		return slog.LevelDebug - 4
	case l == zapcore.InfoLevel:
		return slog.LevelDebug
	case l == zapcore.WarnLevel:
		return slog.LevelWarn
	default:
		return slog.LevelError
	}
}

// harmlessMessages sound worse than they are, and are logged at Debug.
var harmlessMessages = map[string]bool{
	// One port for gRPC and HTTP: Patroni needs that.
	"Running http and grpc server on single port. This is not recommended for production.": true,
	// Rejections that the caller receives as errors, retries and reports.
	"rejecting promote learner: learner is not ready":                   true,
	"Validation on configuration change failed":                         true,
	"rejecting member promote; started member will be less than quorum": true,
	"failed to get hashKV":                                              true,
	// Already reported by Server.cache.
	"setting up serving from embedded etcd failed.": true,
	// A new member before it has the leader's data.
	"failed to update storage version": true,
	"Failed to detect schema version":  true,
	// etcd's user authentication, which is off, and test addresses.
	"simple token is not cryptographically signed":                                 true,
	"unable to set a member local address due to lack of suitable local addresses": true,
}

// level demotes expected messages. During shutdown every listener and stream logs that it was closed, three of them as errors.
func (c *zapCore) level(ent zapcore.Entry) slog.Level {
	l := slogLevel(ent.Level)
	if ent.Level < zapcore.DPanicLevel && l > slog.LevelDebug && (c.stopping.Load() || harmlessMessages[ent.Message]) {
		return slog.LevelDebug
	}
	return l
}

// Enabled implements zapcore.Core.
func (c *zapCore) Enabled(l zapcore.Level) bool {
	return c.h.Enabled(context.Background(), slogLevel(l))
}

// With implements zapcore.Core.
func (c *zapCore) With(fields []zapcore.Field) zapcore.Core {
	return &zapCore{h: c.h.WithAttrs(toSlogAttrs(fields)), stopping: c.stopping, limiter: c.limiter}
}

// Check implements zapcore.Core.
func (c *zapCore) Check(ent zapcore.Entry, ce *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.h.Enabled(context.Background(), c.level(ent)) {
		return ce.AddCore(ent, c)
	}
	return ce
}

// Write implements zapcore.Core.
func (c *zapCore) Write(ent zapcore.Entry, fields []zapcore.Field) error {
	level, fieldAttrs := c.level(ent), toSlogAttrs(fields)
	suppressed := 0
	if ent.Level < zapcore.DPanicLevel && level > slog.LevelDebug {
		var suppress bool
		if suppress, suppressed = c.limiter.throttle(ent.Message, peerOf(fieldAttrs), ent.Time); suppress {
			level = slog.LevelDebug
		}
	}
	if !c.h.Enabled(context.Background(), level) {
		return nil
	}
	rec := slog.NewRecord(ent.Time, level, ent.Message, 0)
	if ent.LoggerName != "" {
		rec.AddAttrs(slog.String("logger", ent.LoggerName))
	}
	rec.AddAttrs(fieldAttrs...)
	if suppressed > 0 {
		rec.AddAttrs(slog.Int("repeated", suppressed))
	}
	return c.h.Handle(context.Background(), rec)
}

// peerOf returns the member that a message is about, "" for none.
func peerOf(attrs []slog.Attr) string {
	for _, a := range attrs {
		if slices.Contains([]string{"remote-peer-id", "peer-id", "address"}, a.Key) {
			return a.Value.String()
		}
	}
	return ""
}

// Sync implements zapcore.Core.
func (c *zapCore) Sync() error { return nil }

func toSlogAttrs(fields []zapcore.Field) []slog.Attr {
	out := make([]slog.Attr, 0, len(fields))
	for _, f := range fields {
		enc := zapcore.NewMapObjectEncoder()
		f.AddTo(enc)
		if v, ok := enc.Fields[f.Key]; ok { // skips extra fields such as "errorVerbose"
			out = append(out, slog.Any(f.Key, v))
		}
	}
	return out
}
