package switchover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/ops"
)

func TestPreparation(t *testing.T) {
	for name, c := range map[string]struct {
		replay                            CatchUpResult
		err                               error
		unarchived, restartpoint, refused bool
		want                              string
	}{
		"caught up":         {restartpoint: true},
		"archiving backlog": {unarchived: true},
		"older target":      {err: errors.New("unknown task"), want: "continuing without waiting"},
		"slow replay":       {replay: CatchUpResult{Backlog: 1 << 26}, restartpoint: true, want: "n2 has not caught up"},
		"far behind":        {replay: CatchUpResult{Backlog: 1 << 31}, restartpoint: true, refused: true, want: "has yet to replay"},
		"paused":            {replay: CatchUpResult{Paused: true}, restartpoint: true, refused: true, want: "pg_wal_replay_resume"},
	} {
		var calls, output string
		record := func(format string, args ...any) { output += fmt.Sprintf(format, args...) }
		p := preparation{from: cluster.Member{Name: "n1"}, to: cluster.Member{Name: "n2"},
			steps:      &ops.Reporter{Printf: record, Detailf: record},
			isArchived: func(context.Context) bool { return !c.unarchived },
			checkpoint: func(_ context.Context, m cluster.Member) error {
				calls += m.Name + " "
				return nil
			},
			catchUp: func(_ context.Context, req CatchUpRequest) (CatchUpResult, error) {
				if calls += "replay "; req.Wait > 15*time.Second {
					t.Errorf("%s: replay may take %s of one minute", name, req.Wait)
				}
				return c.replay, c.err
			},
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		err := p.run(ctx)
		cancel()
		if !strings.HasPrefix(calls, "replay n1") || strings.Contains(calls, "n1 replay n2") != c.restartpoint ||
			(err != nil) != c.refused || !strings.Contains(fmt.Sprint(output, err), c.want) {
			t.Errorf("%s: calls %q, output %q, error %v", name, calls, output, err)
		}
	}
}
