package ops

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
)

const (
	followInterval = 300 * time.Millisecond
	// followerTTL is how long after its last read a follower counts as attached.
	followerTTL = 2 * time.Second
)

// Follow sends the steps of an operation on any node to out, and then its last line. It follows the operation across interruptions
// that pgha resumes.
func (r *Runner) Follow(ctx context.Context, id string, out func(api.OperationLine)) {
	out((&follower{runner: r, id: id, out: out}).follow(ctx))
}

type follower struct {
	runner *Runner
	id     string
	out    func(api.OperationLine)
	// command is set for a repeated command, which itself continues the operation after a planned restart of the local daemon.
	command *request

	attempt, next int // the position in the transcripts
	lastNote      string
}

func (f *follower) follow(ctx context.Context) api.OperationLine {
	rec, err := f.runner.findRecord(ctx, f.id)
	if err != nil {
		return newLastLine(nil, err, nil)
	}
	for {
		if end := f.followAttempt(ctx, rec); end != nil {
			return *end
		}
		if !poll.Sleep(ctx, time.Second) {
			return newLastLine(nil, context.Cause(ctx), nil)
		}
		if latest, err := f.runner.findRecord(ctx, f.id); err == nil { // the etcd member may be restarting
			rec = latest
		}
	}
}

// followAttempt relays one node's transcript. It returns the last line, or nil if the operation may go on elsewhere.
func (f *follower) followAttempt(ctx context.Context, stored record) *api.OperationLine {
	if stored.Attempt != f.attempt {
		f.attempt, f.next = stored.Attempt, 0
	}
	view, err := f.relay(ctx, stored.Node)
	switch end := view.Steps.End; {
	case end != nil && !view.Record.Resumes:
		return end
	case end != nil && end.Error == nil && f.command != nil && stored.Node == f.runner.n.Config.Name:
		return end
	case !stored.IsOpen():
		return new(stored.lastLine())
	case stored.Resumes:
		f.note(stored.Error + "; " + stored.NextStep())
	case end == nil:
		f.note("waiting: " + lossText(stored.Node, err))
	}
	return nil
}

// relay sends a node's steps until the attempt ends, or the node no longer has it.
func (f *follower) relay(ctx context.Context, name string) (runView, error) {
	for {
		req := readRequest{ID: f.id, Follow: true, From: f.next, Watched: f.command == nil || f.command.isWatched()}
		view, err := f.runner.readOn(ctx, name, req)
		if err != nil || view.Record == nil || view.Record.Attempt != f.attempt {
			return runView{}, err
		}
		for _, line := range view.Steps.Lines {
			f.out(line)
		}
		f.next = view.Steps.Next
		if view.Steps.End != nil {
			return view, nil
		}
		if len(view.Steps.Lines) == 0 && !poll.Sleep(ctx, followInterval) {
			return runView{}, context.Cause(ctx)
		}
	}
}

func (f *follower) note(text string) {
	if text != f.lastNote {
		f.lastNote = text
		f.out(api.OperationLine{Step: text})
	}
}
