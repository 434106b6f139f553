package supervisor

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"pgha/internal/base/tick"
)

// healthMonitor schedules checks and counts failures. The loop's goroutine owns it.
type healthMonitor struct {
	timer        *time.Timer
	childStarted time.Time
	healthy      bool // at least one check has succeeded
	failures     int  // consecutive
	checking     bool // a check runs; its result may concern an earlier child
}

type healthResult struct {
	child *child
	err   error
}

// reset starts over for a new child.
func (h *healthMonitor) reset(s Spec, childStarted time.Time) {
	if s.Health == nil {
		return
	}
	h.healthy, h.failures, h.childStarted = false, 0, childStarted
	if h.timer == nil {
		h.timer = time.NewTimer(s.HealthEvery)
		return
	}
	h.timer.Reset(s.HealthEvery)
}

func (h *healthMonitor) stop() {
	if h.timer != nil {
		h.timer.Stop()
	}
}

func (h *healthMonitor) due() <-chan time.Time {
	if h.timer == nil {
		return nil
	}
	return h.timer.C
}

// checkHealth starts one check, which fails after HealthTimeout even if the callback has not returned.
func (l *loop) checkHealth() {
	if l.child == nil || l.health.checking {
		return
	}
	l.health.checking = true
	c, check, timeout := l.child, l.p.spec.Health, l.p.spec.HealthTimeout
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	res := make(chan error, 1)
	go func() { res <- check(ctx) }()
	go func() {
		defer cancel()
		var err error
		select {
		case err = <-res:
		case <-ctx.Done():
			err = fmt.Errorf("no answer within %v", timeout)
		}
		l.healthRes <- healthResult{c, err} // never blocks: only one check runs at a time
	}()
}

func (l *loop) handleHealthResult(r healthResult) {
	l.health.checking = false
	if l.child == nil {
		return
	}
	l.health.timer.Reset(l.p.spec.HealthEvery)
	if r.child != l.child || l.intent != intentRun {
		return
	}
	now, msg := time.Now(), ""
	if r.err != nil {
		msg = r.err.Error()
	}
	changed := false
	l.p.update(func(s *Status) {
		h := &s.Health
		if changed = h.Checked.IsZero() && msg != "" || !h.Checked.IsZero() && (h.Err == "") != (msg == ""); changed || h.Checked.IsZero() {
			h.Since = now
		}
		h.Err, h.Checked = msg, now
	})
	if changed {
		l.p.log.Info("health changed", "pid", r.child.pid, "healthy", r.err == nil, "err", msg)
	}
	if r.err == nil {
		l.health.healthy, l.health.failures = true, 0
		l.health.timer.Reset(tick.Within(l.p.spec.HealthEvery)) // shares its wakeup with other periodic work
		return
	}
	if !l.health.healthy && now.Sub(l.health.childStarted) < l.p.spec.HealthGrace {
		return
	}
	l.health.failures++
	if l.health.failures < l.p.spec.HealthFailures || l.hungReason != "" {
		return
	}
	if spare := l.p.spec.HealthSpare; spare != nil && spare(now.Sub(l.p.Status().Health.Since)) {
		l.p.log.Info("sparing a slow process", "pid", l.child.pid, "err", msg)
		l.health.failures = 0
		return
	}
	l.hungReason = fmt.Sprintf("%d health checks failed in a row: %s", l.health.failures, msg)
	l.p.log.Warn("killing a hung process", "pid", l.child.pid, "reason", l.hungReason)
	if err := l.child.signal(syscall.SIGKILL); err != nil {
		l.p.log.Error("cannot kill a hung process", "err", err)
		l.hungReason = "" // try again with the next failure
	}
}
