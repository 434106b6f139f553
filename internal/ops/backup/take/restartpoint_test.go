package take

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

func TestRestartpointsEndWithFirstFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requests, reported := make(chan struct{}, 100), 0.0
		request := func(context.Context) error {
			requests <- struct{}{}
			return errors.New("too many connections")
		}
		report := func(done float64) { reported = done }
		must.Succeed(t, withRestartpoints(t.Context(), request, report, func(progress pgbackrest.Progress) error {
			<-requests
			<-requests
			progress(0.5)
			select {
			case <-requests:
				return errors.New("a restartpoint was requested during the copy")
			case <-time.After(time.Hour):
				return nil
			}
		}))
		if reported != 0.5 {
			t.Errorf("the progress is %v", reported)
		}
	})
}
