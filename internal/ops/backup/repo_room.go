package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
)

// roomDelay is how long a disk must have had more room before that counts. It prevents flapping at a threshold.
const roomDelay = 30 * time.Second

// cancelDelay is how long a peer's disk must be about to fill before that counts. Its report includes temporary files, whose queries it
// cancels meanwhile.
const cancelDelay = 15 * time.Second

// repoRoom tracks the free space of the node-local repositories.
type repoRoom struct {
	mu        sync.Mutex
	levels    map[string]heldLevel // by node
	fullSince map[string]time.Time // the time from which a peer has been about to fill, by node
	missed    sync.Map             // the nodes that have missed WAL for lack of room
}

// heldLevel is a level with the time at which it was last measured.
type heldLevel struct {
	level diskuse.Level
	at    time.Time
}

// record stores a measurement and reports whether the node's level has changed.
func (r *repoRoom) record(name string, level diskuse.Level, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	held := r.levels[name]
	if level < held.level && now.Sub(held.at) < roomDelay {
		return false
	}
	if r.levels == nil {
		r.levels = map[string]heldLevel{}
	}
	r.levels[name] = heldLevel{level, now}
	return level != held.level
}

// peerLevel returns the level that counts for a peer's report.
func (r *repoRoom) peerLevel(name string, reported diskuse.Level, now time.Time) diskuse.Level {
	r.mu.Lock()
	defer r.mu.Unlock()
	if reported != diskuse.AboutToFill {
		delete(r.fullSince, name)
		return reported
	}
	if r.fullSince == nil {
		r.fullSince = map[string]time.Time{}
	}
	r.fullSince[name] = cmp.Or(r.fullSince[name], now)
	if now.Sub(r.fullSince[name]) < cancelDelay {
		return diskuse.Low
	}
	return reported
}

// hasMissedWAL reports whether WAL has bypassed a node's repository for lack of room.
func (r *repoRoom) hasMissedWAL(name string) bool {
	_, missed := r.missed.Load(name)
	return missed
}

// forgetMissedWAL records that the WAL is being copied to the node's repository.
func (r *repoRoom) forgetMissedWAL(name string) { r.missed.Delete(name) }

// level returns the fill level that counts for a node's disk.
func (r *repoRoom) level(name string) diskuse.Level {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.levels[name].level
}

// decideLacksRoom reports whether WAL bypasses a repository, because another available one has more room. If all are about to fill, the
// primary spares its peer; see [deletionFacts.lastRepo].
func decideLacksRoom(repo repoNodeState, all []repoNodeState) bool {
	return slices.ContainsFunc(all, func(other repoNodeState) bool {
		sparesPeer := repo.level == diskuse.AboutToFill && other.self && !repo.self
		return other.isAvailable() && other.level < repo.level || sparesPeer
	})
}

func (m *Manager) lacksRoom(v storedSettings, name string) bool {
	var all []repoNodeState
	for _, other := range v.repoNodes() {
		all = append(all, m.repoNodeState(other))
	}
	return decideLacksRoom(m.repoNodeState(name), all)
}

// trackRoom updates the levels of the node-local repositories. Replicas do so too, so that a new primary knows which has missed WAL.
func (m *Manager) trackRoom(v storedSettings, own diskuse.Space, isPrimary bool) {
	for _, name := range v.repoNodes() {
		level := own.Level()
		if name != m.n.Config.Name {
			report := m.n.Peers.LastReport(name).Postgres
			space := diskuse.Space{Free: report.DiskFree, Total: report.DiskTotal}
			level = m.room.peerLevel(name, space.Level(), time.Now())
		}
		if m.room.record(name, level, time.Now()) {
			m.n.Wake()
		}
	}
	for _, name := range v.repoNodes() {
		if !m.lacksRoom(v, name) {
			continue
		}
		if _, known := m.room.missed.Swap(name, true); !known && isPrimary {
			m.n.Event(api.EventFault, name, api.ActorPgha, "backups go to only one disk, because that of %s is nearly full", name)
		}
	}
}

// refillRepos copies the missed WAL to a repository that has room again.
func (m *Manager) refillRepos(ctx context.Context, v storedSettings) error {
	for _, name := range v.repoNodes() {
		if !m.room.hasMissedWAL(name) || !m.receivesWAL(v, name) {
			continue
		}
		m.room.forgetMissedWAL(name)
		if err := m.reinstateRepo(ctx, v, name); err != nil {
			return fmt.Errorf("%s has room for backups again: %w", name, err)
		}
	}
	return nil
}
