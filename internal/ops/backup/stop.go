package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/procstat"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

const (
	// heldFor is for how long nothing is brought to the store because PostgreSQL stops, and
	// pushPatience how long one WAL file may take meanwhile.
	heldFor      = 2 * time.Minute
	pushPatience = 2 * time.Second
	pushPoll     = 250 * time.Millisecond
)

// LetStop keeps a store that is away from holding up a PostgreSQL that stops, which tries
// to archive until the end: 100 s with one that takes all and answers nothing. Nothing is
// lost, as the successor archives what this node has not.
func (b *Backups) LetStop() {
	if v, _ := b.stored.get(); !v.On {
		return
	}
	patience := pushPatience
	r, err := Waiting(b.n.Config.Postgres.DataDir)
	if err == nil && r.Waiting > 0 && time.Since(r.Since) >= awayFor {
		patience = 0
	}
	go func() { // the last file is written while it stops
		began, seen := time.Now(), map[int]time.Time{}
		for time.Since(began) < heldFor && !b.follows() && node.Sleep(context.Background(), pushPoll) {
			b.endSlow(seen, time.Now(), patience)
		}
	}()
}

// hold has pgBackRest fail at once, for want of its configuration.
func (b *Backups) hold() {
	b.held.Store(time.Now().Add(heldFor).UnixNano())
	if err := os.Remove(b.n.Paths.BackupConf()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.n.Log.Warn("PostgreSQL may take long to stop, as it tries to archive its WAL", "err", err)
	}
}

// follows says whether PostgreSQL is a replica here, by its own account: it has stopped.
func (b *Backups) follows() bool {
	return slices.ContainsFunc(b.n.World().View.Members, func(m patroni.MemberKey) bool {
		return m.Name == b.n.Config.Name && m.Role == patroni.RoleReplica && (m.State == "running" || m.State == "streaming")
	})
}

// inVain says whether a former primary would try to store its WAL in vain before it is
// rewound, one file after the other: that of its successor waits, too.
func (b *Backups) inVain() bool {
	leader := b.n.World().View.Leader
	if leader == "" || leader == b.n.Config.Name {
		return false
	}
	r := b.n.Peers.Last(leader).Postgres.Archive
	return r != nil && r.Waiting > 0 && time.Since(r.Since) >= awayFor
}

// endSlow ends what has tried for too long to store a WAL file. seen remembers since when
// each was there. A restore of the cluster, and another major version, have no successor that would
// archive it.
func (b *Backups) endSlow(seen map[int]time.Time, now time.Time, patience time.Duration) {
	if w := b.n.World(); w.Restoring != nil || w.Major != nil && !w.Major.Done {
		return
	}
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		return // the pattern is right
	}
	for _, file := range files {
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err != nil || !b.pushes(pid) {
			continue
		}
		if seen[pid].IsZero() {
			seen[pid] = now
		}
		if now.Sub(seen[pid]) < patience {
			continue
		}
		b.hold()
		if err := b.endPush(pid); err != nil {
			b.n.Log.Warn("PostgreSQL may take long to stop, as it tries to archive its WAL", "err", err)
		}
	}
}

// pushes says whether a process is a pgBackRest that stores a WAL file of this node.
func (b *Backups) pushes(pid int) bool {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	words := strings.Split(string(line), "\x00")
	return err == nil && words[0] == pgbackrest.Program && slices.Contains(words, "archive-push") && slices.Contains(words, "--config="+b.n.Paths.BackupConf())
}

// endPush ends one, whoever else may have got its number since. PostgreSQL tries a file
// again whose command has failed, and ends its archiver if a signal has killed it.
func (b *Backups) endPush(pid int) error {
	fd, err := procstat.Hold(pid)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if !b.pushes(pid) {
		return nil
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("end pgBackRest: %w", err)
	}
	return nil
}
