package node

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/reasons"
	"pgha/internal/base/remedy"
)

// problem is the condition of a failing component.
type problem struct {
	api.Condition
	detail string // its line without the label
}

// numberRE matches sizes, durations and the names of temporary files. Their changes are ignored, or they would flood the event log.
var numberRE = regexp.MustCompile(`\b(\d[\d.]*(h|ms|m|s)?)+\b|\.tmp-\w+`)

// Problem records the error of a component as a condition. A nil error clears it.
func (n *Node) Problem(code api.Code, err error) { n.RecordCondition(api.Condition{Code: code}, err) }

// RecordCondition is [Node.Problem] with the optional fields of c, such as the subject, severity and remedy. A subject replaces the
// code's label and title. The reason is that of err, and so is the remedy if err has a command ([remedy.With]). An event is logged
// when the condition begins, changes or ends.
func (n *Node) RecordCondition(c api.Condition, err error) {
	label, detail := cmp.Or(c.Subject, c.Code.Label()), ""
	title := cmp.Or(c.Subject, c.Code.Title())
	if err != nil {
		cause, command := remedy.Split(err)
		if command != "" {
			c.Remedy, c.Command = command, command
		}
		detail = cause + api.Because(c.Remedy)
		c.Node, c.Message, c.Text = n.Config.Name, title+": "+cause, title+": "+detail
		c.Severity, c.Remedy = cmp.Or(c.Severity, c.Code.Severity()), cmp.Or(c.Remedy, "pgha logs")
		c.Reason = reasons.Of(err)
	}
	n.mu.Lock()
	old := n.problems[label].detail
	if detail == "" {
		delete(n.problems, label)
	} else {
		n.problems[label] = problem{c, detail}
	}
	n.mu.Unlock()
	event := api.Event{Kind: api.EventFault, Subject: n.Config.Name, Actor: api.ActorPgha, Code: c.Code, Text: c.Text}
	switch {
	case detail == old:
	case detail == "":
		event.Text, event.Resolved = title+": resolved", true
		n.recordEvent(slog.LevelInfo, event)
	case numberRE.ReplaceAllString(detail, "") != numberRE.ReplaceAllString(old, ""):
		n.recordEvent(slog.LevelError, event)
	}
}

// ProblemContext is [Node.Problem] unless ctx is done: work that a shutdown interrupts has not failed.
func (n *Node) ProblemContext(ctx context.Context, code api.Code, err error) {
	if ctx.Err() == nil {
		n.Problem(code, err)
	}
}

// problemClearDelay is how long a restarted component must run before its condition is cleared.
const problemClearDelay = 5 * time.Second

// RunWithRestart runs f until ctx is done. It records each failure under code and restarts f.
func (n *Node) RunWithRestart(ctx context.Context, code api.Code, f func(context.Context) error) {
	for ctx.Err() == nil {
		recovered := time.AfterFunc(problemClearDelay, func() { n.ProblemContext(ctx, code, nil) })
		err := f(ctx)
		recovered.Stop()
		n.ProblemContext(ctx, code, err)
		poll.Sleep(ctx, time.Second)
	}
}

// Conditions returns the recorded conditions, sorted by label.
func (n *Node) Conditions() (out api.Conditions) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, label := range slices.Sorted(maps.Keys(n.problems)) {
		out = append(out, n.problems[label].Condition)
	}
	return out
}

// ProblemsOf returns the lines of the recorded conditions that have one of the codes.
func (n *Node) ProblemsOf(codes ...api.Code) []string { return n.Conditions().With(codes...).Lines() }

// Problems returns the recorded errors by label, the form in which an upgrade compares two versions.
func (n *Node) Problems() map[string]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	details := map[string]string{}
	for label, p := range n.problems {
		details[label] = p.detail
	}
	return details
}
