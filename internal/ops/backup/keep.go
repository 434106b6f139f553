package backup

import (
	"context"
	"maps"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbackrest"
)

const (
	// keepEvery is how often it is looked whether a backup is due.
	keepEvery = 5 * time.Second
	// lookEvery is how often the store is looked at; lookAgain is for one that could not
	// be read, and for WAL that seems to be missing and may be on its way.
	lookEvery = time.Hour
	lookAgain = 2 * time.Minute
	// backupLimit bounds a backup that the schedule has asked for. Of many terabytes a full
	// one takes days.
	backupLimit = 7 * 24 * time.Hour
	// firstLater is how long whoever has switched backups on has for making the first one
	// himself.
	firstLater = 5 * time.Minute
)

// keeper is what the owner of the gate remembers between two looks at the store.
type keeper struct {
	disk    string // of this node; "": they are in a store
	repo    int    // on that disk
	others  map[string]*keeper
	shown   time.Time // when everybody was shown last what is on the disks
	seen    api.Backups
	of      stored // the settings that seen is of
	looked  time.Time
	suspect []string // gaps that were seen once
	tried   time.Time
	vain    int    // how many tries in a row came to nothing
	failed  string // why the last try came to nothing; "": it did not
	unread  bool   // the store could not be read
	unsure  bool   // nor what is kept beside the backups

	tablespaces int // the number seen so far
}

// Keep makes backups when they are due, on the node that owns the gate: a failover neither
// leaves one out nor makes one twice.
func (b *Backups) Keep(ctx context.Context, runner *ops.Runner, owns func() bool) error {
	all := map[string]*keeper{}
	var begun past // with them
	for node.Each(ctx, keepEvery) {
		v, _ := b.stored.get()
		if !v.On || v.Paused || !owns() {
			clear(all)
			b.n.PartProblem(ctx, api.CodeBackupState, nil) // whoever is the primary sees for itself
			if !v.On && owns() {
				b.beginByItself(ctx, runner, &begun)
			}
			continue
		}
		disks := []string{""}
		if v.onDisks() {
			disks = v.holders()
		}
		for _, name := range disks {
			if name != "" && (!b.holds(name) || name == b.n.Config.Name && !b.begun()) {
				delete(all, name)
				continue
			}
			if all[name] == nil {
				all[name] = &keeper{disk: name, repo: v.numberOf(name), others: all}
			}
			b.keep(ctx, runner, all[name], v)
		}
	}
	return nil
}

func (b *Backups) keep(ctx context.Context, runner *ops.Runner, k *keeper, v stored) {
	wait := lookEvery
	if k.seen.Problem != "" || len(k.suspect) > 0 || k.unsure {
		wait = lookAgain
	}
	// A backup that somebody has made was told by who made it.
	if w := b.n.World().Backups; w != nil && w.On {
		switch {
		case k.disk == "" && w.Looked.After(k.seen.Looked):
			k.seen, k.looked, k.failed = *w, time.Time{}, "" // it has not looked for WAL that is missing
		case k.disk != "" && w.Looked.After(k.shown): // of one disk alone
			k.looked, k.failed = time.Time{}, ""
		}
	}
	if count := len(b.tablespaces.scan(b.n.Config.Postgres.DataDir)); count != k.tablespaces {
		k.tablespaces, k.looked, k.tried = count, time.Time{}, time.Time{}
	}
	if time.Since(k.looked) >= wait || v != k.of {
		k.of, k.looked = v, time.Now()
		b.look(ctx, k, v)
	}
	s, err := v.Settings.schedule(b.lateBy())
	w := b.n.World()
	if err != nil || k.unread || w.Restoring != nil || w.Major != nil && !w.Major.Done && w.Major.Phase != "copy" {
		return // it is looked at again first
	}
	if w.Restored.After(k.tried) {
		k.tried = time.Time{} // what was tried before was of another history
	}
	if w.MajorChanged.After(k.tried) {
		k.tried = time.Time{}
	}
	p := k.past()
	p.gap = p.gap || w.Restored.After(p.full) || b.anew().After(p.full) // a restore from before it would have to find its way
	p.gap = p.gap || w.MajorChanged.After(p.full)                       // it is of a version that this one cannot read
	if !p.tried.After(p.any) {
		k.vain = 0 // one was made since
	}
	kind := decideDue(s, p, time.Now())
	if kind == none || p.full.IsZero() && time.Since(v.Since) < firstLater || !b.made.turn.TryLock() {
		return
	}
	b.made.turn.Unlock()
	k.tried = time.Now()
	if w.MajorChanged.After(p.full) { // the store may have been away until the upgrade was finished
		if err := b.TakeOver(ctx); err != nil {
			b.n.Log.Warn("the backups may be of the former major version", "err", err)
		}
	}
	if k.failed = b.makeDue(ctx, runner, kind, k.disk); k.failed == "" {
		k.vain, k.looked = 0, time.Time{} // the next decision knows of it
	} else {
		k.tried = time.Now()
		k.vain++
		k.seen.Problem = k.failed
		b.showSeen(ctx, k)
	}
}

// anew is when this node has brought the cluster back from its backups; zero: it has not.
func (b *Backups) anew() time.Time {
	if s := b.n.State; s.Restored && s.Adopted == "" {
		return s.CreatedAt
	}
	return time.Time{}
}

// showSeen shows everybody what there is: in a store, or on all disks together.
func (b *Backups) showSeen(ctx context.Context, k *keeper) {
	seen := k.seen
	if k.disk != "" {
		var all []api.Backups
		for _, name := range slices.Sorted(maps.Keys(k.others)) {
			all = append(all, k.others[name].seen)
		}
		seen = together(all)
		for _, other := range k.others {
			other.shown = seen.Looked
		}
	}
	b.show(ctx, seen)
}

// past is what decideDue goes by.
func (k *keeper) past() past {
	p := past{tried: k.tried, vain: k.vain, gap: len(k.seen.Gaps) > 0, tablespace: k.seen.NewTablespace}
	if k.seen.LastFull != nil {
		p.full = k.seen.LastFull.Started
	}
	if k.seen.Last != nil {
		p.any = k.seen.Last.Started
	}
	return p
}

// makeDue has a backup made as an operator would, and says why it was not.
func (b *Backups) makeDue(ctx context.Context, runner *ops.Runner, kind kind, disk string) string {
	req := api.OperationRequest{ID: "scheduled-backup", Actor: "schedule", Timeout: backupLimit}
	end, err := ops.RunUnattended(ctx, runner, api.OpBackupNow, api.BackupRequest{Full: kind == full, Node: disk}, req)
	if err != nil {
		return err.Error()
	}
	if end.Error != nil && ctx.Err() == nil {
		return "the last backup has failed: " + end.Error.Message
	}
	return ""
}

// look reads what the store has, and seeks WAL that is missing.
func (b *Backups) look(ctx context.Context, k *keeper, v stored) {
	engine, repo := b.host.Engine()
	if engine == nil {
		return
	}
	if k.disk != "" {
		repo = k.repo
	}
	info, err := read(ctx, engine, repo)
	var c contents
	if err == nil {
		c, err = b.readContents(ctx, engine, repo, info.Backups)
	}
	if ctx.Err() != nil {
		return
	}
	if k.unread = err != nil; k.unread {
		k.seen.Away = true
		k.seen.On, k.seen.Store, k.seen.Disks, k.seen.Since, k.seen.Problem = true, v.Settings.Store, v.holders(), v.Since, err.Error()
		k.seen.Looked = time.Now().UTC().Truncate(time.Second)
		b.showSeen(ctx, k)
		return
	}
	err = b.compare(ctx, engine, repo, info.Backups)
	k.unsure = err != nil
	b.n.PartProblem(ctx, api.CodeBackupState, err)
	found := summary(v, info.Backups, c.gaps, 0, time.Now()).Gaps
	if !slices.Equal(found, k.suspect) {
		c.gaps = nil // it may be on its way: whoever has taken over archives what the former primary had not
	}
	k.suspect = found
	known := len(k.seen.Gaps) > 0
	k.seen = b.survey(ctx, engine, v, c)
	k.seen.Problem = k.failed
	b.showSeen(ctx, k)
	if len(k.seen.Gaps) > 0 && !known {
		b.n.Event(api.EventFault, "", api.ActorPgha, "WAL is missing in the store: %s; a full backup closes the gap", k.seen.Gaps[0])
	}
}

// archive lists the WAL in a store. [pgbackrest.Runner] does.
type archive interface {
	Archive(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error)
}

// missing finds the WAL without which nobody gets from the last full backup, or one after it, to the
// newest state. whole are the backups from which one gets to any later time but for that.
func missing(ctx context.Context, from archive, repo int, backups []pgbackrest.Backup, size uint64) (gaps []pgbackrest.Gap, whole []pgbackrest.Backup, err error) {
	last := after(backups)
	if len(last) == 0 || last[0].Archive == "" {
		return nil, last, nil
	}
	a, err := from.Archive(ctx, repo, last[0].Archive)
	if err != nil {
		return nil, nil, err
	}
	gaps = pgbackrest.Gaps(a, last, size)
	return gaps, unbroken(a, backups, gaps, size), nil
}

// unbroken are the backups from the first full one on that is followed by no other gap than these,
// and by no other major version. Those before it are good for the times up to there.
func unbroken(a pgbackrest.Archive, backups []pgbackrest.Backup, gaps []pgbackrest.Gap, size uint64) []pgbackrest.Backup {
	out := after(backups)
	for i, made := range slices.Backward(backups) {
		if made.Archive != out[0].Archive {
			break
		}
		if !made.Full {
			continue
		}
		if slices.ContainsFunc(pgbackrest.Gaps(a, backups[i:], size), func(g pgbackrest.Gap) bool { return !slices.Contains(gaps, g) }) {
			break
		}
		out = backups[i:]
	}
	return out
}
