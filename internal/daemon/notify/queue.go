package notify

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/ops"
)

const (
	maxQueued     = 50
	maxCopies     = 2
	firstRetry    = 2 * time.Second
	maxRetryDelay = time.Minute
	pingInterval  = time.Minute
)

// queue holds one target's undelivered messages, oldest first.
type queue struct {
	Messages  []queued  `json:"messages,omitempty"`
	Delivered time.Time `json:"delivered,omitzero"`
	Error     string    `json:"error,omitempty"`

	busy    bool
	delay   time.Duration
	retryAt time.Time
}

type queued struct {
	Message api.Notification `json:"message"`
	Copies  int              `json:"copies,omitempty"` // attempts with a limited outcome
}

// add appends messages and returns the number that it deleted for their age, their attempts or lack of room.
func (q *queue) add(now time.Time, messages ...api.Notification) (deleted int) {
	for _, m := range messages {
		q.Messages = append(q.Messages, queued{Message: m})
	}
	before := len(q.Messages)
	q.Messages = slices.DeleteFunc(q.Messages, func(e queued) bool { return e.Copies >= maxCopies || now.Sub(e.Message.At) > day })
	q.Messages = q.Messages[max(0, len(q.Messages)-maxQueued):]
	return before - len(q.Messages)
}

// finish records an attempt to deliver the message with this ID.
func (q *queue) finish(id string, result outcome, now time.Time) {
	isHead := len(q.Messages) > 0 && q.Messages[0].Message.ID == id
	q.busy, q.Error, q.delay = false, result.failure, min(max(2*q.delay, firstRetry), maxRetryDelay)
	switch {
	case result.failure == "", result.failure == partlyDelivered:
		q.Delivered, q.delay = now.UTC(), 0
		if isHead {
			q.Messages = q.Messages[1:]
		}
	case result.loginRejected:
		q.delay = ops.RejectedLoginPause
		q.Error += "; so that the account is not locked, pgha waits " + api.Age(q.delay) + " or until pgha notify test succeeds"
	case result.limited && isHead:
		q.Messages[0].Copies++
		q.delay = maxRetryDelay // the receiver gets time to recover before the last attempt
	}
	q.retryAt = now.Add(q.delay)
}

// dropEnded removes the problems that have ended from the first messages, and reports whether a message may be sent now. The
// message about their end has been sent or queued, by this node or another.
func (q *queue) dropEnded(sent history, problems map[string]problem, o observation) bool {
	for len(q.Messages) > 0 {
		m := &q.Messages[0].Message
		if m.Kind != kindProblem && m.Kind != kindReminder {
			return true
		}
		current, wait := decideCurrent(m.Conditions, sent, problems, o)
		if len(current) == 0 {
			q.Messages = q.Messages[1:]
			continue
		}
		if len(current) < len(m.Conditions) {
			*m = o.markDrill(conditionsMessage(o.status, m.Kind, current))
		}
		return !wait
	}
	return false
}

// dispatch queues the messages and starts the attempts that are due, at most one per target. The caller holds m.mu.
func (m *Manager) dispatch(ctx context.Context, d decision, o observation) {
	now := time.Now()
	for _, t := range m.config.Targets {
		q, isPing := m.state.Queues[t.Name], t.Kind == api.NotifyPing
		if !isPing {
			if deleted := q.add(now, d.messages...); deleted > 0 {
				m.n.Log.Warn("undelivered notifications were deleted", "target", t.Name, "count", deleted)
			}
		}
		switch {
		case q.busy || now.Before(q.retryAt):
		case isPing && d.ping && now.Sub(q.Delivered).Abs() >= pingInterval:
			m.startAttempt(ctx, t, q, api.Notification{})
		case q.dropEnded(m.state.Sent, m.problems, o):
			m.startAttempt(ctx, t, q, q.Messages[0].Message)
		}
	}
}

func (m *Manager) startAttempt(ctx context.Context, t api.NotifyTarget, q *queue, message api.Notification) {
	q.busy = true
	m.attempts.Go(func() {
		result := send(ctx, t, message)
		m.mu.Lock()
		isNew := result.failure != "" && q.Error == "" && ctx.Err() == nil
		q.finish(message.ID, result, time.Now())
		m.mu.Unlock()
		if isNew {
			m.n.Event(api.EventFault, m.n.Config.Name, api.ActorPgha, "cannot notify the target %s: %s", t.Name, result.failure)
		}
		m.save()
	})
}
