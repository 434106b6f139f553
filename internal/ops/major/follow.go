package major

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
)

// Read takes how far the upgrade is, in each round of the daemon.
func (m *Majors) Read(ctx context.Context, store *cluster.Reader, w *node.World) error {
	c, err := m.course.Read(ctx, store)
	if err == nil {
		w.Major, w.MajorChanged = c.shown(), c.Changed
	}
	return err
}

// Resume is for a cluster that begins anew with another database than its state says, whose
// system identifier is id: it gives the state that [ops.KeyMajor] gets, by what it was. nil: that
// database must not become the cluster's.
func (m *Majors) Resume(was []byte, id string, chosen bool) ([]byte, error) {
	var c course
	if len(was) > 0 {
		if err := json.Unmarshal(was, &c); err != nil {
			return nil, fmt.Errorf("read how far the upgrade of PostgreSQL was: %w", err)
		}
	}
	next, ok := c.resume(id, m.n.Config.PGMajor(), chosen, time.Now().UTC())
	if !ok {
		return nil, nil
	}
	return json.Marshal(next)
}

// put stores how far it is as [ops.Course.Put] does, and has this node follow.
func (m *Majors) put(ctx context.Context, c course, rev int64, when []clientv3.Cmp, with ...clientv3.Op) error {
	err := m.course.Put(ctx, c, rev, when, with...)
	if err == nil {
		m.n.Wake()
	}
	return err
}

// Follow brings this node to what the upgrade asks for, in each round of the daemon, before
// Patroni is started.
func (m *Majors) Follow(ctx context.Context) error {
	c := m.course.Known()
	if c == nil || c.Phase == "" && !m.downtime.Held() {
		return nil // Patroni waits for etcd too
	}
	self := m.n.Config.Name
	if (c.takesBack() || c.Phase == phaseTurn) && !m.driven(ctx) {
		ctx, cancel := context.WithTimeout(ctx, 2*ops.FreshTimeout) // the round must go on
		defer cancel()
		if c.takesBack() {
			return m.giveUp(ctx, "the command was cut off")
		}
		_, err := m.move(ctx, phaseTurn, func(c *course) { c.Phase = phaseCopy })
		return err
	}
	major := decideMajor(*c, self)
	what := decideMode(*c, self)
	other := major != 0 && major != m.n.Config.PGMajor()
	if what == runs && !other {
		if c.Phase == phaseGaveUp && c.Node == self {
			if err := m.mend(ctx, *c); err != nil {
				return err
			}
		}
		m.downtime.Release()
		return nil
	}
	m.downtime.Hold(what == down || other)
	if what == alone {
		return m.host.StopPatroni(ctx)
	}
	if !m.linking.TryLock() {
		return nil // what runs here is pg_upgrade's
	}
	m.linking.Unlock()
	if m.host.DatabaseRuns() {
		// What was read may be from before the last step, and must not stop what serves.
		now, _, err := m.course.Fresh(ctx)
		if err != nil {
			return fmt.Errorf("it is not known how far the upgrade of PostgreSQL is: %w", err)
		}
		if now.Phase != c.Phase {
			return nil // in the next round
		}
		m.downtime.StopInBackground(context.Background(), func(err error) {
			if err != nil {
				m.n.Log.Warn("PostgreSQL has to stop for its upgrade", "err", err)
			}
			m.n.Wake()
		})
		return nil
	}
	if other {
		return m.change(*c, major)
	}
	return nil
}

// driven says whether an operation still takes care of the upgrade, in doubt it does. Each
// holds the cluster's lock, which ends with it.
func (m *Majors) driven(ctx context.Context) bool {
	client, err := m.n.Etcd()
	if err != nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, ops.FreshTimeout)
	defer cancel()
	r, err := client.Get(ctx, ops.LockKey(m.n))
	return err != nil || len(r.Kvs) > 0
}

// giveUp has all nodes go on with the old version, which has lost nothing.
func (m *Majors) giveUp(ctx context.Context, why string) error {
	c, rev, err := m.course.Await(ctx)
	if err != nil || !c.takesBack() {
		return err
	}
	c.Phase, c.Why = phaseGaveUp, why
	if err := m.put(ctx, c, rev, nil); err != nil {
		return err
	}
	m.n.Event(api.EventRecovery, "", api.ActorPgha, "the upgrade of PostgreSQL %d to %d was given up: %s. PostgreSQL %d goes on, and nothing is lost", c.From, c.To, why, c.From)
	return nil
}

// change has this node go by another major version: the daemon writes its configuration and
// starts anew. PostgreSQL does not run.
func (m *Majors) change(c course, major int) error {
	if m.unanswered.Load() > 0 {
		return nil // an operation that runs here ends first
	}
	cfg, err := config.Load(m.n.Paths.Config())
	if err != nil {
		return err
	}
	now := m.n.Config.PGMajor()
	old := cfg.Postgres.DataDir
	if cfg.Postgres.DataDir, err = dirOf(old, now, major); err != nil {
		return err
	}
	cfg.Postgres.BinDir = binOf(cfg.Postgres.BinDir, now, major)
	if _, err := os.Stat(filepath.Join(cfg.Postgres.BinDir, "postgres")); err != nil {
		return fmt.Errorf("PostgreSQL %d is not installed here: apt-get install postgresql-%d", major, major)
	}
	if major == c.From && c.To == now {
		if err := m.leaveNew(c, old, cfg.Postgres.DataDir); err != nil {
			return err
		}
	}
	if m.n.Config.Name != c.Node && m.ours(cfg.Postgres.DataDir) { // of a trial; it gets a copy of the primary's
		if err := m.clear(cfg.Postgres.DataDir); err != nil {
			return err
		}
	}
	if err := m.mkdir(filepath.Dir(cfg.Postgres.DataDir)); err != nil {
		return err
	}
	if err := cfg.Save(m.n.Paths.Config()); err != nil {
		return err
	}
	m.n.Event(api.EventRestart, m.n.Config.Name, api.ActorPgha, "this node goes by PostgreSQL %d from now on", major)
	m.host.Restart()
	return nil
}

// leaveNew prepares the way back on a node that has run the new version. What was written to
// that is kept where it was written last, unless the operator has discarded it. Old data that was taken over is of no use.
func (m *Majors) leaveNew(c course, data, old string) error {
	if taken(old) {
		if err := m.remove(old); err != nil {
			return fmt.Errorf("remove data that PostgreSQL %d has taken over: %w", c.To, err)
		}
	}
	switch _, err := os.Lstat(data); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("look at the data of PostgreSQL %d: %w", c.To, err)
	case m.n.Config.Name != c.Last || c.Discard:
		if err := m.remove(data); err != nil {
			return fmt.Errorf("remove the data of PostgreSQL %d: %w", c.To, err)
		}
		return nil
	}
	to, err := patroni.SetAside(data)
	if err == nil {
		m.n.Event(api.EventRecovery, m.n.Config.Name, api.ActorPgha, "what was written to PostgreSQL %d is kept in %s", c.To, to)
	}
	return err
}

// taken says whether data was taken over by a newer version, or was about to be.
func taken(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "global", "pg_control"))
	_, former := os.Stat(filepath.Join(dir, "global", "pg_control.old"))
	return errors.Is(err, fs.ErrNotExist) && former == nil
}

// mend makes the old data whole again that was about to be taken over. The new version has
// never served: [phaseGaveUp] does not follow on [phaseStart].
func (m *Majors) mend(ctx context.Context, c course) error {
	if m.host.DatabaseRuns() {
		return nil // it is whole
	}
	data := filepath.Clean(m.n.Config.Postgres.DataDir)
	fresh, err := dirOf(data, c.From, c.To)
	if err != nil {
		return err
	}
	if err := pgtool.KillAllIn(ctx, fresh, data); err != nil {
		return err
	}
	if taken(data) {
		control := filepath.Join(data, "global", "pg_control")
		if err := fsx.Rename(control+".old", control); err != nil {
			return fmt.Errorf("take the old data back: %w", err)
		}
		if err := fsx.SyncDir(filepath.Dir(control)); err != nil {
			return err
		}
	}
	return m.clear(fresh)
}

// waits says for what Patroni waits.
func (m *Majors) waits() string {
	if c := m.course.Known(); c != nil {
		if u := c.shown(); u != nil {
			return "waiting for " + u.String()
		}
	}
	return "waiting for the end of an upgrade of PostgreSQL"
}

// Followed notes that a round of the daemon has done all that a phase asks for.
func (m *Majors) Followed(w node.World) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.followed = ""
	if w.Major != nil {
		m.followed = phase(w.Major.Phase)
	}
}
