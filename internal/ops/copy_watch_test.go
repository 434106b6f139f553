package ops

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/base/reasons"
	"pgha/internal/base/stall"
	"pgha/internal/pg/patroni"
)

func TestCopyWatchEndsAfterRepeatedFailures(t *testing.T) {
	for interval, last := range map[time.Duration]int{10 * time.Second: 13, time.Hour: 3} {
		synctest.Test(t, func(t *testing.T) {
			var watch CopyWatch
			s := api.Status{Leader: "n1", Members: []api.MemberStatus{{Name: "n2", Reachable: true}}}
			for attempt := 1; attempt <= last; attempt++ {
				s.Conditions = api.Conditions{api.CodeReplica.New(fmt.Sprint(patroni.FailedCopyText, attempt), "").On("n2")}
				if news, err := watch.Observe(t.Context(), s, "n2"); len(news) != 1 || errors.Is(err, ErrCopyFails) != (attempt == last) {
					t.Errorf("attempt %d of %d: got %q, %v", attempt, last, news, err)
				}
				<-time.After(interval)
				if news, err := watch.Observe(t.Context(), s, "n2"); len(news) != 0 || err != nil {
					t.Errorf("after attempt %d: got %q, %v", attempt, news, err)
				}
			}
		})
	}
}

func TestCopyWatchFollowsCatchUp(t *testing.T) {
	for name, c := range map[string]struct {
		gain   int64
		astray string
		want   error
	}{
		"slow": {gain: 1}, "stuck": {want: stall.ErrStalled}, "losing": {gain: -1, want: stall.ErrStalled},
		"lacks WAL": {astray: "the segment was removed", want: ErrCopyFails},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := stall.WithLimit(t.Context(), time.Hour)
			defer cancel()
			var watch CopyWatch
			var err error
			m := api.MemberStatus{Name: "n2", Reachable: true, Postgres: api.Replica, LagBytes: 500, Astray: c.astray}
			for ; m.LagBytes > 0 && err == nil; m.LagBytes -= c.gain {
				<-time.After(time.Minute)
				_, err = watch.Observe(ctx, api.Status{Members: []api.MemberStatus{m}}, "n2")
				err = errors.Join(err, stall.Explain(ctx, ctx.Err()))
			}
			if !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		})
	}
}

func TestCopyWatchIgnoresWording(t *testing.T) {
	var watch CopyWatch
	s := api.Status{Leader: "n1", Members: []api.MemberStatus{{Name: "n2", Reachable: true}}, Conditions: api.Conditions{
		{Code: api.CodeReplica, Node: "n2", Message: "failure", Reason: reasons.CopyFailed},
		{Code: api.CodeReplicationSlots, Node: "n1", Message: "shortage", Involved: "n2"},
		{Code: api.CodeReplicationSlots, Node: "n1", Message: "shortage of another node", Involved: "n3"},
	}}
	news, err := watch.Observe(t.Context(), s, "n2")
	if !slices.Equal(news, []string{"failure", "shortage"}) || err != nil || watch.failures != 1 {
		t.Errorf("got %q, %v and %d failures", news, err, watch.failures)
	}
}
