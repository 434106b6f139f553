package worker

import (
	"context"
	"time"

	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/engine"
)

// ProgressTask reports a node's restore progress without reading the repository.
var ProgressTask = node.Task[node.None, Progress]{Name: "past-progress", Timeout: 5 * time.Second}

// Progress describes a node's running restore.
type Progress struct {
	Copied   float64 `json:"copied,omitempty"`   // from 0 to 1
	Replayed string  `json:"replayed,omitempty"` // the last WAL file
}

// RegisterTasks registers the handler of [ProgressTask].
func (j *Jobs) RegisterTasks() {
	ProgressTask.Register(j.n, func(context.Context, node.None) (Progress, error) {
		j.mu.Lock()
		defer j.mu.Unlock()
		return j.progress, nil
	})
}

// TrackProgress returns hooks that record the progress for [ProgressTask].
func (j *Jobs) TrackProgress() engine.Hooks {
	update := func(change func(*Progress)) {
		j.mu.Lock()
		defer j.mu.Unlock()
		change(&j.progress)
	}
	return engine.Hooks{
		Copied:   func(done float64) { update(func(p *Progress) { p.Copied, p.Replayed = done, "" }) },
		Replayed: func(file string) { update(func(p *Progress) { p.Copied, p.Replayed = 1, file }) },
	}
}

// WithNodeProgress runs do and reports the progress of the node's restore.
func WithNodeProgress[T any](ctx context.Context, n *node.Node, run *ops.Run, m cluster.Member, do func() (T, error)) (T, error) {
	var replayed string
	return ops.WithProgress(run, m.Name, func() (float64, string) {
		p, _ := ProgressTask.RunOn(ctx, n, m, node.None{}) // without an answer there is no progress line
		if p.Replayed > replayed {                         // version 0.5.0 reports no other progress
			replayed = p.Replayed
			stall.Advance(ctx)
		}
		if p.Replayed != "" {
			return 0, engine.ReplayedText + p.Replayed
		}
		return p.Copied, ""
	}, do)
}
