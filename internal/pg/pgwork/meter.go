package pgwork

import (
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/procstat"
)

// quietTime is how long a process of a running server must rest before its work counts as finished.
const quietTime = 10 * time.Second

// Meter follows the work of one server. The zero value is ready for use; it is not safe for concurrent use.
type Meter struct {
	roles           roleCache
	processes       procstat.Meter
	work            Work
	segment         string // the newest that the recovery has opened
	began, advanced time.Time
}

// Sample returns the current work in dataDir. patroniPID, unless it is 0, is the process that starts transfers.
func (m *Meter) Sample(dataDir string, patroniPID int, now time.Time) Work {
	busy := m.roles.findWorkers(dataDir, patroniPID)
	if busy.kind != m.work.Kind || busy.mainPID != m.work.PID {
		m.work, m.segment = Work{Kind: busy.kind, PID: busy.mainPID}, ""
		m.began, m.advanced = now, now
		// A startup process that waits for WAL reads its last page again at each retry.
		m.processes = procstat.Meter{IgnoresCachedReads: busy.kind == Recovery}
	}
	done := m.processes.Sample(busy.pids)
	if segment := openSegment(busy.replayPID); segment > m.segment {
		done.Advanced = done.Advanced || m.segment != ""
		m.segment, m.work.WALLeft = segment, pgdata.WALFrom(dataDir, segment)
	}
	m.work.Written += done.Written
	if done.Advanced {
		m.work.Steps++
		m.advanced = now
	}
	m.work.Elapsed, m.work.Idle = now.Sub(m.began), now.Sub(m.advanced)
	rests := m.work.Steps == 0 || m.work.Idle > quietTime && !done.WaitsForDisk
	if busy.kind == "" || busy.mayRest && rests {
		m.work.Steps, m.work.Written = 0, 0
		m.began = now
		return Work{}
	}
	return m.work
}
