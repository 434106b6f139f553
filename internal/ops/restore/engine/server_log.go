package engine

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/run"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

var (
	fatalRE       = regexp.MustCompile(`(?m)(?:FATAL|PANIC):  (.*)(?:\n.*(DETAIL:  .*))?$`)
	lastCommitRE  = regexp.MustCompile(`last completed transaction was at log time (\S+ \S+)`)
	fetchFailedRE = regexp.MustCompile(`FATAL:  could not restore file "([^"]+)" from archive`)
	replayedRE    = regexp.MustCompile(`restored log file "([0-9A-F]{24})" from archive`)
)

// endingLines covers what PostgreSQL logs from the death of one of its processes until it exits.
const endingLines = 5

// exitErrorFromLog returns the reason why a server exited before its target.
func exitErrorFromLog(log string) error {
	if strings.Contains(log, "recovery ended before configured recovery target was reached") {
		return TargetNotReachedError{lastCommitFromLog(log)}
	}
	if err := detectLateTablespace(log); err != nil {
		return err
	}
	if m := fetchFailedRE.FindStringSubmatch(log); m != nil {
		reason := pgbackrest.ArchiveGetError(log)
		if reason == nil {
			reason = errors.New("pgBackRest reported no reason")
		}
		text := fmt.Sprintf("the replay stopped at the WAL file %s, which cannot be fetched from the repository: %s", m[1], reason)
		return walFetchError{cluster.Errorf(cluster.CodeUnavailable,
			"%s. Repeat the command when the file is available; if only that file is damaged, choose a time before it", text), text, m[1]}
	}
	all := slices.DeleteFunc(fatalRE.FindAllStringSubmatch(log, -1), func(m []string) bool {
		return strings.HasPrefix(m[1], "the database system is ") // the answer to pgha's own connection attempts
	})
	if len(all) == 0 {
		lines := strings.Split(strings.TrimSpace(fatalRE.ReplaceAllString(log, "")), "\n")
		ending := strings.Join(lines[max(0, len(lines)-endingLines):], "\n")
		return fmt.Errorf("the temporary instance exited unexpectedly: %s", run.Excerpt(ending))
	}
	reason := run.Excerpt(all[0][1] + "\n" + all[0][2]) // later errors are consequences
	if strings.Contains(reason, "could not access file") || strings.Contains(reason, "could not load library") {
		if !strings.Contains(reason, "No such file") {
			return fmt.Errorf("the temporary instance does not start: %s", reason)
		}
		return fmt.Errorf("the temporary instance does not start: %s: install the package that has this library on this host too", reason)
	}
	return damagedBackupError{fmt.Errorf("the temporary instance does not start: %s", reason)}
}

// lastCommitFromLog returns the time of the last replayed commit, or zero if it is not logged.
func lastCommitFromLog(log string) time.Time { return logTime(lastCommitRE, log) }

// logTime parses the time that a pattern captures in the log; zero if there is none.
func logTime(pattern *regexp.Regexp, log string) time.Time {
	if m := pattern.FindStringSubmatch(log); m != nil {
		for _, zone := range []string{"-07", "-07:00"} {
			if at, err := time.Parse("2006-01-02 15:04:05.999999"+zone, m[1]); err == nil {
				return at.UTC()
			}
		}
	}
	return time.Time{}
}

// lastReplayed returns the last replayed WAL file in the log, or "".
func lastReplayed(log string) string {
	all := replayedRE.FindAllStringSubmatch(log, -1)
	if len(all) == 0 {
		return ""
	}
	return all[len(all)-1][1]
}

// logTailBytes is enough for PostgreSQL's final messages.
const logTailBytes = 32 << 10

// readLogTail returns the end of the server log, or "" if there is none.
func (w Workspace) readLogTail() string {
	f, err := fsx.Open(w.logPath())
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	st, err := f.Stat()
	if err != nil {
		return ""
	}
	text := make([]byte, min(st.Size(), logTailBytes))
	n, _ := f.ReadAt(text, st.Size()-int64(len(text)))
	return string(text[:n])
}
