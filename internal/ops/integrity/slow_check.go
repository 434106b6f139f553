package integrity

import (
	"context"
	"time"

	"pgha/internal/node/datasafety"
)

const (
	// answerTime is below the 5 s that the launcher waits for an answer.
	answerTime = 3 * time.Second
	// resultLifetime is how long a result waits for the launcher to ask again.
	resultLifetime = time.Minute
)

// slowCheck answers the launcher with a check that may outlast its question. The check then continues, and a repetition of the
// question gets the result. The zero value is ready, and is not for concurrent use.
type slowCheck[Question comparable, Result any] struct {
	running *checkRun[Question, Result]
}

type checkRun[Question comparable, Result any] struct {
	question Question
	cancel   context.CancelFunc
	done     chan struct{} // guards the following fields

	ended  time.Time
	result Result
}

// await returns the result of check, or [datasafety.ErrChecking]. It returns each result only once.
func (s *slowCheck[Question, Result]) await(ctx context.Context, q Question, check func(context.Context) Result) (none Result, _ error) {
	if s.running != nil && (s.running.question != q || s.running.isOutdated()) {
		s.running.cancel()
		s.running = nil
	}
	if s.running == nil {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		run := &checkRun[Question, Result]{question: q, cancel: cancel, done: make(chan struct{})}
		s.running = run
		go func() {
			defer close(run.done)
			defer cancel()
			run.result = check(ctx)
			run.ended = time.Now()
		}()
	}
	select {
	case <-s.running.done:
	case <-time.After(answerTime):
		return none, datasafety.ErrChecking
	}
	result := s.running.result
	s.running = nil
	return result, nil
}

func (r *checkRun[Question, Result]) isOutdated() bool {
	select {
	case <-r.done:
		return time.Since(r.ended) > resultLifetime
	default:
		return false
	}
}
