package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

// lateBy is by how much of an hour this cluster's backups are later than others', so that
// not all ask a store at once.
func (b *Backups) lateBy() time.Duration {
	h := fnv.New32a()
	_, _ = h.Write([]byte(b.n.State.ClusterID)) // cannot fail
	return time.Duration(h.Sum32()%60) * time.Minute
}

// next is when the schedule has the next backup, and whether that is a full one.
func (s schedule) next(now time.Time) (at time.Time, full bool) {
	// By the clock on the wall there is one within a day, or 25 hours.
	for _, ahead := range []time.Duration{24 * time.Hour, 26 * time.Hour} {
		if at = s.last(now.Add(ahead), false); at.After(now) {
			break
		}
	}
	day := at.Add(-s.at) // late is part of at, and may lead past midnight
	return at, s.full[day.Weekday()]
}

// summary is what everybody is shown of the backups in a store. gaps are missing files
// after the last full backup.
func summary(v stored, backups []pgbackrest.Backup, gaps []pgbackrest.Gap, late time.Duration, now time.Time) api.Backups {
	out := api.Backups{On: v.On, Default: v.Default, Store: v.Settings.Store, Disks: v.holders(), Since: v.Since, Paused: v.Paused, KeyShown: v.KeyShown, Looked: now.UTC().Truncate(time.Second)}
	for _, made := range backups {
		if made.Start.Before(v.Since) {
			continue // what was written while backups were off is not there
		}
		b := shown(made)
		out.Stored += b.Stored
		if out.Last = &b; made.Full {
			out.LastFull = &b
			if out.From.IsZero() {
				out.From = made.Stop.Add(time.Second) // it is known to the second, and the time has to be later
			}
		}
	}
	for _, g := range gaps {
		out.Gaps = append(out.Gaps, fmt.Sprintf("%s to %s", g.First, g.Last))
	}
	if s, err := v.Settings.schedule(late); err == nil && v.On {
		out.Next, out.NextFull = s.next(now)
	}
	return out
}

// together is what there is on several disks: one can go back as far as with the best of
// them, which is one without a gap.
func together(all []api.Backups) api.Backups {
	best := slices.MinFunc(all, func(a, b api.Backups) int {
		whole := func(s api.Backups) int {
			switch {
			case s.LastFull == nil || len(s.Gaps) > 0:
				return 2
			case !s.Limit.IsZero():
				return 1
			}
			return 0
		}
		return cmp.Or(whole(a)-whole(b), a.From.Compare(b.From))
	})
	out := best
	out.Damaged = nil
	for _, s := range all {
		out.Damaged = append(out.Damaged, s.Damaged...)
		if s.Last != nil && (out.Last == nil || s.Last.Ended.After(out.Last.Ended)) {
			out.Last = s.Last
		}
		if s.Looked.After(out.Looked) {
			out.Looked = s.Looked
		}
		out.Problem = cmp.Or(out.Problem, s.Problem)
	}
	return out
}

// show is tell for what can wait for the next look.
func (b *Backups) show(ctx context.Context, seen api.Backups) {
	if err := b.tell(ctx, seen); err != nil && ctx.Err() == nil {
		b.n.Log.Warn("cannot tell the others of the backups", "err", err)
	}
}

// tell stores what everybody is shown. A look that was begun before backups were switched off
// says nothing any more.
func (b *Backups) tell(ctx context.Context, seen api.Backups) error {
	seen.Check = nil // it has a place of its own
	value, err := json.Marshal(seen)
	if err != nil {
		return fmt.Errorf("encode what is known of backups: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for {
		var still []clientv3.Cmp
		if seen.On || seen.Awaited {
			v, rev, err := b.current(ctx)
			if err != nil || seen.On && !v.On || seen.Awaited && rev != 0 {
				return err
			}
			still = []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(b.key(KeyStored)), "=", rev)}
		}
		_, done, err := cluster.Swap(ctx, b.n.Etcd, cluster.SwapWithin, still, clientv3.OpPut(b.key(KeySeen), string(value)))
		if err != nil {
			return fmt.Errorf("store what is known of backups: %w", err)
		}
		if done {
			b.n.Wake()
			return nil
		}
	}
}

// after are the backups from the last full one on: what is missing of WAL before it is
// missing for good.
func after(backups []pgbackrest.Backup) []pgbackrest.Backup {
	for i, made := range slices.Backward(backups) {
		if made.Full {
			return backups[i:]
		}
	}
	return nil
}

// Report is how far this node's primary is with its WAL; nil for a replica, or while
// backups are off.
func (b *Backups) Report(primary bool) *api.ArchiveReport {
	if v, _ := b.stored.get(); !v.On || !primary {
		return nil
	}
	r, err := Waiting(b.n.Config.Postgres.DataDir)
	if err != nil {
		return nil // there is none just now
	}
	r.Lasts = b.lasts(r)
	return r
}
