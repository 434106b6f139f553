package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/reasons"
	"pgha/internal/base/stall"
	"pgha/internal/node"
)

const (
	// A command gives up after maxFailedCopies attempts that span copyPatience. A primary that restarts fails several in a row.
	maxFailedCopies = 3
	copyPatience    = 2 * time.Minute
	// copyWatchInterval is shorter than the time for which the launcher shows a failure.
	copyWatchInterval = 2 * time.Second
)

// ErrCopyFails means that waiting for a copy is futile. Patroni itself never stops trying.
var ErrCopyFails = errors.New("the copy keeps failing")

// CopyWatch follows a node's way from a copy to streaming, for a command that waits. The zero value is ready for use.
type CopyWatch struct {
	shown                     []string
	failures                  int
	firstFailure, astraySince time.Time
	lag                       stall.Backlog
}

// Observe returns the failed attempts and the warnings that are new in s. It reports a shrinking lag as the progress of ctx.
func (w *CopyWatch) Observe(ctx context.Context, s api.Status, name string) (news []string, err error) {
	i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name })
	if i < 0 || !s.Members[i].Reachable {
		return nil, nil
	}
	err = w.observeReplica(ctx, s.Members[i])
	var current []string
	for _, c := range slices.Concat(s.Conditions.On(name).With(api.CodeReplica), s.Conditions.On(s.Leader).With(api.CodeReplicationSlots)) {
		// Of the primary's slots, only this node's shortage of WAL matters. The other problems change their text with each write.
		if c.Code == api.CodeReplicationSlots && !c.Involves(name) {
			continue
		}
		current = append(current, c.Message)
		if slices.Contains(w.shown, c.Message) {
			continue
		}
		text := strings.TrimPrefix(c.Message, c.Code.Title()+": ")
		news = append(news, text)
		if c.HasReason(reasons.CopyFailed) && w.countFailure() {
			err = fmt.Errorf("%w on %s: %s. Remove the cause; the node keeps trying", ErrCopyFails, name, text)
		}
	}
	w.shown = current
	return news, err
}

func (w *CopyWatch) countFailure() (isFutile bool) {
	if w.failures == 0 {
		w.firstFailure = time.Now()
	}
	w.failures++
	return w.failures >= maxFailedCopies && time.Since(w.firstFailure) >= copyPatience
}

func (w *CopyWatch) observeReplica(ctx context.Context, m api.MemberStatus) error {
	if m.Postgres == api.Replica && !m.NotStreaming && m.LagBytes > 0 {
		w.lag.Observe(ctx, m.LagBytes)
	}
	if m.Astray == "" || w.astraySince.IsZero() { // at first, the reason may stem from the replaced data
		w.astraySince = time.Now()
	}
	if time.Since(w.astraySince) >= copyPatience {
		return fmt.Errorf("%w: %s does not follow the primary: %s", ErrCopyFails, m.Name, m.Astray)
	}
	return nil
}

// WhileCopying runs wait beside a [CopyWatch] and an [ExitWatch] for each named node, and ends it if a copy or a start keeps failing.
func WhileCopying(ctx context.Context, n *node.Node, run *Run, names []string, wait func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { cancel(watchCopies(ctx, n, run, names)) })
	err := wait(ctx)
	cancel(nil)
	watching.Wait()
	if cause := context.Cause(ctx); err != nil && (errors.Is(cause, ErrCopyFails) || errors.Is(cause, ErrKeepsFailing)) {
		return cause
	}
	return err
}

func watchCopies(ctx context.Context, n *node.Node, run *Run, names []string) error {
	watches := make([]CopyWatch, len(names))
	exits := slices.Repeat([]ExitWatch{{DatabaseOnly: true}}, len(names))
	for poll.Sleep(ctx, copyWatchInterval) {
		s := n.Status(ctx)
		for i, name := range names {
			news, err := watches[i].Observe(ctx, s, name)
			for _, text := range news {
				run.send(api.OperationLine{Step: name + ": warning: " + text}) // the current step continues
			}
			if err := cmp.Or(err, exits[i].Observe(s, name, time.Now())); err != nil {
				return err
			}
		}
	}
	return nil
}
