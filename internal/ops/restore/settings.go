package restore

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

// maxOrigins is the number of replication origins that a recovery can track; each subscription has one.
// pg_control does not record the cluster's limit, and a high one costs little memory.
const maxOrigins = "10000"

// raisePreparedLimit raises a recovery's max_prepared_transactions to the cluster's current value.
// The WAL may contain more prepared transactions than were allowed at the time of the backup.
func raisePreparedLimit(recovery, current map[string]string) {
	const name = "max_prepared_transactions"
	backup, _ := strconv.Atoi(recovery[name]) // pg_controldata prints a number
	if limit, err := strconv.Atoi(current[name]); err == nil && limit > backup {
		recovery[name] = current[name]
	}
}

// jobLibraries start background workers that can also affect other servers. A copy would repeat their actions.
var jobLibraries = []string{"pg_cron", "pg_net", "pg_partman_bgw", "pglogical", "spock", "bdr"}

// stripJobLibraries removes jobLibraries from a shared_preload_libraries value. The other libraries may be needed to read the data.
func stripJobLibraries(preload string) string {
	var out []string
	for _, library := range strings.Split(preload, ",") {
		library = strings.TrimSpace(library)
		name := strings.TrimSuffix(filepath.Base(strings.Trim(library, `"`)), ".so")
		if library != "" && !slices.Contains(jobLibraries, name) && !slices.Contains(out, library) {
			out = append(out, library)
		}
	}
	return strings.Join(out, ", ")
}

// scratchSettings returns the settings of a temporary, isolated server that recovers a backup.
func scratchSettings(control pgtool.Control, preload string, readOnly bool) map[string]string {
	set := map[string]string{
		// Override the paths and addresses in the backup's configuration.
		"config_file": os.DevNull, "listen_addresses": "", "port": fmt.Sprint(scratchPort), "unix_socket_permissions": "0700",
		"external_pid_file": "", "ssl": "off", "logging_collector": "off", "log_destination": "stderr",
		"lc_messages": "C", "log_min_messages": "log", // pgha parses the log
		"shared_buffers": "128MB", "shared_preload_libraries": preload,
		// No archiving and no replication in either direction.
		"archive_mode": "off", "primary_conninfo": "", "synchronous_standby_names": "",
		// A subscription in the copy would consume the live database's changes.
		"max_logical_replication_workers": "0",
		// The data is disposable and can be restored again.
		"fsync": "off", "synchronous_commit": "off", "full_page_writes": "off", "autovacuum": "off",
		// A hot standby would pause its replay if max_connections was raised after the backup.
		"hot_standby": "off", "recovery_target_action": "promote", "recovery_min_apply_delay": "0",
		// Before PostgreSQL 18 this also limits replication origins.
		"max_replication_slots": maxOrigins,
	}
	maps.Copy(set, control.Limits)
	if control.Version >= 1800 {
		set["max_active_replication_origins"] = maxOrigins // PostgreSQL 18 has a separate limit
	}
	if readOnly {
		set["default_transaction_read_only"] = "on"
	}
	return set
}

// durableSettings returns the settings of a recovery whose data will go live. Its writes must be durable and use the WAL settings
// from pg_control.
func durableSettings(control pgtool.Control, preload string) map[string]string {
	set := scratchSettings(control, preload, false)
	for _, name := range []string{"fsync", "synchronous_commit", "full_page_writes"} {
		set[name] = "on"
	}
	maps.Copy(set, control.WALSettings)
	// An empty archive_command retains all WAL until a command is set, so the new timeline is archived from its start. Otherwise
	// a later restore would silently follow the old timeline.
	set["archive_mode"], set["archive_command"] = "on", ""
	// A replica needs WAL from before the timeline fork.
	set["wal_keep_size"], set["max_wal_size"] = "1GB", "4GB"
	return set
}

// withoutRecoverySettings removes restore_command and recovery_* from the text of postgresql.auto.conf. Under Patroni, the server
// would otherwise stop at the target again.
func withoutRecoverySettings(conf string) string {
	var out strings.Builder
	for line := range strings.Lines(conf) {
		name, _, _ := strings.Cut(strings.ToLower(strings.TrimSpace(line)), "=")
		if name = strings.TrimSpace(name); name != "restore_command" && !strings.HasPrefix(name, "recovery_") {
			out.WriteString(line)
		}
	}
	return out.String()
}

// settingArgs returns settings as command-line arguments, which override all configuration files.
func settingArgs(set map[string]string) (args []string) {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		args = append(args, "-c", name+"="+set[name])
	}
	return args
}

// targetNotReachedError means that the WAL ends before the recovery target.
type targetNotReachedError struct{ lastCommit time.Time } // zero if there is no commit

// Error implements error.
func (e targetNotReachedError) Error() string {
	return "the archived WAL ends before the recovery target"
}

// walFetchError means that the repository failed before the server reached its target. The replay can resume.
type walFetchError struct {
	error
	reason, file string
}

func (e walFetchError) Unwrap() error { return e.error }

var (
	fatalRE       = regexp.MustCompile(`(?m)(?:FATAL|PANIC):  (.*)$`)
	lastCommitRE  = regexp.MustCompile(`last completed transaction was at log time (\S+ \S+)`)
	fetchFailedRE = regexp.MustCompile(`FATAL:  could not restore file "([^"]+)" from archive`)
	replayedRE    = regexp.MustCompile(`restored log file "([0-9A-F]{24})" from archive`)
)

// exitErrorFromLog returns the reason why a server exited before its target.
func exitErrorFromLog(log string) error {
	if strings.Contains(log, "recovery ended before configured recovery target was reached") {
		return targetNotReachedError{lastCommitFromLog(log)}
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
		lines := strings.Split(strings.TrimSpace(log), "\n")
		return fmt.Errorf("the temporary instance exited unexpectedly: %s", lines[len(lines)-1])
	}
	reason := all[0][1] // later errors are consequences
	if strings.Contains(reason, "could not access file") || strings.Contains(reason, "could not load library") {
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
