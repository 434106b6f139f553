package pgprogress

import (
	"cmp"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/procstat"
)

// quietTime is how long a process of a running server must rest before its work counts as finished.
const quietTime = 10 * time.Second

// Meter follows the work of one server. The zero value is ready for use; it is not safe for concurrent use.
type Meter struct {
	roles          roleCache
	server, replay tracker
}

// Sample returns the current work in dataDir. patroniPID, unless it is 0, is the process that starts transfers.
func (m *Meter) Sample(dataDir string, patroniPID int, now time.Time) Work {
	server, replay := m.roles.findWorkers(dataDir, patroniPID)
	return cmp.Or(m.replay.sample(dataDir, replay, now), m.server.sample(dataDir, server, now))
}

// tracker follows one set of workers.
type tracker struct {
	processes       procstat.Meter
	work            Work
	segment         string // the newest that the recovery has opened
	began, advanced time.Time
}

func (t *tracker) sample(dataDir string, busy workers, now time.Time) Work {
	if busy.kind != t.work.Kind || busy.mainPID != t.work.PID {
		t.work, t.segment = Work{Kind: busy.kind, PID: busy.mainPID}, ""
		t.began, t.advanced = now, now
		// A startup process that waits for WAL reads its last page again at each retry.
		t.processes = procstat.Meter{IgnoresCachedReads: busy.kind == Recovery}
	}
	done := t.processes.Sample(busy.pids)
	if segment := openSegment(busy.replayPID); segment > t.segment {
		done.Advanced = done.Advanced || t.segment != ""
		t.segment, t.work.WALLeft = segment, pgdata.WALFrom(dataDir, segment)
	}
	t.work.Written += done.Written
	if done.Advanced {
		t.work.Steps++
		t.advanced = now
	}
	t.work.Elapsed, t.work.Idle = now.Sub(t.began), now.Sub(t.advanced)
	rests := t.work.Steps == 0 || t.work.Idle > quietTime && !done.WaitsForDisk
	if busy.kind == "" || busy.mayRest && rests {
		t.work.Steps, t.work.Written = 0, 0
		t.began = now
		return Work{}
	}
	return t.work
}
