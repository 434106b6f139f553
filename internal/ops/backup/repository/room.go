package repository

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/ops/backup/settings"
)

// RoomDelay is how long a disk must have had more room before that counts. It prevents flapping at a threshold.
const RoomDelay = 30 * time.Second

// cancelDelay is how long a peer's disk must be about to fill before that counts. The cause may be the temporary files of queries, and
// the peer cancels those queries within this time.
const cancelDelay = 15 * time.Second

// Room tracks the free space of the node-local repositories.
type Room struct {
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

// Record stores a measurement and reports whether the node's level has changed.
func (r *Room) Record(name string, level diskuse.Level, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	held := r.levels[name]
	if level < held.level && now.Sub(held.at) < RoomDelay {
		return false // an improvement counts only after RoomDelay
	}
	if r.levels == nil {
		r.levels = map[string]heldLevel{}
	}
	r.levels[name] = heldLevel{level, now}
	return level != held.level
}

// peerLevel returns the level that counts for a peer's report.
func (r *Room) peerLevel(name string, reported diskuse.Level, now time.Time) diskuse.Level {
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

// HasMissedWAL reports whether WAL has bypassed a node's repository for lack of room.
func (r *Room) HasMissedWAL(name string) bool {
	_, missed := r.missed.Load(name)
	return missed
}

// ForgetMissedWAL records that the WAL is being copied to the node's repository.
func (r *Room) ForgetMissedWAL(name string) { r.missed.Delete(name) }

// Level returns the fill level that counts for a node's disk.
func (r *Room) Level(name string) diskuse.Level {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.levels[name].level
}

// decideLacksRoom reports whether WAL bypasses a repository, because another available one has more room. If all are about to fill, WAL
// goes only to this node's repository, so that the peer's disk is spared. The disk guard then decides whether to suspend archiving.
func decideLacksRoom(repo NodeState, all []NodeState) bool {
	return slices.ContainsFunc(all, func(other NodeState) bool {
		otherHasMoreRoom := other.isAvailable() && other.level < repo.level
		sparesPeer := repo.level == diskuse.AboutToFill && other.Self && !repo.Self
		return otherHasMoreRoom || sparesPeer
	})
}

// LacksRoom reports whether WAL and backups bypass the named node's local repository, because its disk is too full.
func (a *Access) LacksRoom(v settings.Stored, name string) bool {
	var all []NodeState
	for _, other := range v.RepoNodes() {
		all = append(all, a.NodeState(other))
	}
	return decideLacksRoom(a.NodeState(name), all)
}

// TrackRoom updates the levels of the node-local repositories. Replicas do so too, so that a new primary knows which has missed WAL.
func (a *Access) TrackRoom(v settings.Stored, own diskuse.Space, admitsWriters bool) {
	for _, name := range v.RepoNodes() {
		level := own.Level()
		if name != a.n.Config.Name {
			report := a.n.Peers.LastReport(name).Postgres
			space := diskuse.Space{Free: report.DiskFree, Total: report.DiskTotal}
			level = a.Room.peerLevel(name, space.Level(), time.Now())
		}
		if a.Room.Record(name, level, time.Now()) {
			a.n.Wake()
		}
	}
	for _, name := range v.RepoNodes() {
		if !a.LacksRoom(v, name) {
			continue
		}
		if _, known := a.Room.missed.Swap(name, true); !known && admitsWriters {
			a.n.Event(api.EventFault, name, api.ActorPgha, "backups go to only one disk, because that of %s is nearly full", name)
		}
	}
}
