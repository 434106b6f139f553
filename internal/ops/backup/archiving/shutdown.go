package archiving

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

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/procstat"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

const (
	// repoUnreachableTimeout is the age of the backlog at which the repository counts as unreachable.
	repoUnreachableTimeout = 30 * time.Second
	// archiveBlockTTL is how long archiving stays blocked for a PostgreSQL shutdown.
	archiveBlockTTL = 2 * time.Minute
	// shutdownPushTimeout limits each archive-push during the shutdown.
	shutdownPushTimeout = 2 * time.Second
	pushPollInterval    = 250 * time.Millisecond
)

// isRepoUnreachable judges by the age of a backlog, which may be nil.
func isRepoUnreachable(backlog *api.ArchiveReport) bool {
	return backlog != nil && backlog.Waiting > 0 && time.Since(backlog.Since) >= repoUnreachableTimeout
}

// UnblockShutdown keeps an unreachable repository from delaying PostgreSQL's shutdown. PostgreSQL archives until it exits, which
// takes 100 s if the repository accepts data but never responds. No WAL is lost: the next primary archives the rest.
func (a *Archiver) UnblockShutdown() {
	if v, _ := a.settings.Get(); !v.On {
		return
	}
	timeout := shutdownPushTimeout
	if backlog, err := Backlog(a.n.Config.Postgres.DataDir); err == nil && isRepoUnreachable(backlog) {
		timeout = 0
	}
	go func() { // the last segment is written during the shutdown
		start, firstSeen := time.Now(), map[int]time.Time{}
		for time.Since(start) < archiveBlockTTL && !a.isRunningReplica() && poll.Sleep(context.Background(), pushPollInterval) {
			a.killSlowPushes(firstSeen, time.Now(), timeout)
		}
	}()
}

// KeepBlocked reports whether archiving must stay blocked, so that the caller must not write pgBackRest's configuration. It also blocks
// archiving if a former primary would only wait for a repository that the new primary cannot reach either.
func (a *Archiver) KeepBlocked() bool {
	switch {
	case a.isRunningReplica():
		return false
	case time.Since(a.startedAt) < time.Duration(a.blockedUntil.Load()):
		return true
	case a.isLeaderArchiveStalled():
		a.blockArchiving()
		return true
	}
	return false
}

// blockArchiving removes the configuration file, so that pgBackRest fails immediately.
func (a *Archiver) blockArchiving() {
	a.blockedUntil.Store(int64(time.Since(a.startedAt) + archiveBlockTTL))
	if err := os.Remove(a.n.Paths.BackupConf()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		a.n.Log.Warn("WAL archiving may delay PostgreSQL's shutdown", "err", err)
	}
}

// isRunningReplica reports whether Patroni lists this node as a running replica, which means that the shutdown is over.
func (a *Archiver) isRunningReplica() bool {
	return slices.ContainsFunc(a.n.World().View.Members, func(member patroni.MemberKey) bool {
		isRunning := member.State == "running" || member.State == "streaming"
		return member.Name == a.n.Config.Name && member.Role == patroni.RoleReplica && isRunning
	})
}

// isLeaderArchiveStalled reports whether another node is the primary and cannot archive. A former primary would then fail on each
// of its WAL files in turn before it is rewound.
func (a *Archiver) isLeaderArchiveStalled() bool {
	leader := a.n.World().View.Leader
	if leader == "" || leader == a.n.Config.Name {
		return false
	}
	return isRepoUnreachable(a.n.Peers.LastReport(leader).Postgres.Archive)
}

// killSlowPushes kills archive-push processes that exceed timeout. firstSeen is keyed by PID. Restores and major upgrades are
// exempt, because no successor would archive their WAL.
func (a *Archiver) killSlowPushes(firstSeen map[int]time.Time, now time.Time, timeout time.Duration) {
	if a.n.World().RestoreOrUpgradeUnderway() {
		return
	}
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		return // the pattern is valid
	}
	for _, file := range files {
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err != nil || !a.isPushProcess(pid) {
			continue
		}
		if firstSeen[pid].IsZero() {
			firstSeen[pid] = now
		}
		if now.Sub(firstSeen[pid]) < timeout {
			continue
		}
		a.blockArchiving()
		if err := a.killPush(pid); err != nil {
			a.n.Log.Warn("WAL archiving may delay PostgreSQL's shutdown", "err", err)
		}
	}
}

// isPushProcess reports whether pid is an archive-push of this node.
func (a *Archiver) isPushProcess(pid int) bool {
	cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return false
	}
	argv := strings.Split(string(cmdline), "\x00")
	isPush := argv[0] == pgbackrest.Program && slices.Contains(argv, "archive-push")
	return isPush && slices.Contains(argv, "--config="+a.n.Paths.BackupConf())
}

// killPush kills an archive-push, guarding against PID reuse. PostgreSQL retries a file whose command failed, but its archiver
// exits if a signal killed the command.
func (a *Archiver) killPush(pid int) error {
	fd, err := procstat.OpenPidfd(pid)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if !a.isPushProcess(pid) {
		return nil
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("kill pgBackRest: %w", err)
	}
	return nil
}
