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

// acting are libraries whose processes act by themselves, on other servers too: in a copy
// they would do it once more.
var acting = []string{"pg_cron", "pg_net", "pg_partman_bgw", "pglogical", "spock", "bdr"}

// harmless leaves out of shared_preload_libraries what acts by itself. The others may be
// needed to read the data.
func harmless(preload string) string {
	var out []string
	for _, library := range strings.Split(preload, ",") {
		library = strings.TrimSpace(library)
		name := strings.TrimSuffix(filepath.Base(strings.Trim(library, `"`)), ".so")
		if library != "" && !slices.Contains(acting, name) && !slices.Contains(out, library) {
			out = append(out, library)
		}
	}
	return strings.Join(out, ", ")
}

// settings are those of a scratch server.
func settings(control pgtool.Control, preload string, readOnly bool) map[string]string {
	set := map[string]string{
		// Whatever the files in the backup say: its place.
		"config_file": os.DevNull, "listen_addresses": "", "port": fmt.Sprint(scratchPort), "unix_socket_permissions": "0700",
		"external_pid_file": "", "ssl": "off", "logging_collector": "off", "log_destination": "stderr",
		"lc_messages": "C", "log_min_messages": "log", // they are read here
		"shared_buffers": "128MB", "shared_preload_libraries": preload,
		// It follows nobody, and nobody follows it.
		"archive_mode": "off", "primary_conninfo": "", "synchronous_standby_names": "",
		// A subscription in the copy would take the changes that are for the living one.
		"max_logical_replication_workers": "0",
		// It is thrown away, and made again where it is lost.
		"fsync": "off", "synchronous_commit": "off", "full_page_writes": "off", "autovacuum": "off",
		// One that answers before the target would stand still where the database was given
		// more connections since the backup.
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

// lasting are the settings of a server that makes the data of the living one, by what
// pg_controldata prints: what it writes has to last, and to follow the same rules.
func lasting(control pgtool.Control, preload string) map[string]string {
	set := settings(control, preload, false)
	for _, name := range []string{"fsync", "synchronous_commit", "full_page_writes"} {
		set[name] = "on"
	}
	maps.Copy(set, control.WALSettings)
	// The new history is archived from its first moment: all of its WAL is kept until there
	// is a command. Else a later restore would follow the old history without a word.
	set["archive_mode"], set["archive_command"] = "on", ""
	// A replica needs the WAL since before the histories part.
	set["wal_keep_size"], set["max_wal_size"] = "1GB", "4GB"
	return set
}

// withoutRecovery takes out of a postgresql.auto.conf what a recovery was told: Patroni
// would have the server stop there again.
func withoutRecovery(conf string) string {
	var out strings.Builder
	for line := range strings.Lines(conf) {
		name, _, _ := strings.Cut(strings.ToLower(strings.TrimSpace(line)), "=")
		if name = strings.TrimSpace(name); name != "restore_command" && !strings.HasPrefix(name, "recovery_") {
			out.WriteString(line)
		}
	}
	return out.String()
}

// options are settings on a command line, where they stand above all files.
func options(set map[string]string) (args []string) {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		args = append(args, "-c", name+"="+set[name])
	}
	return args
}

// notReached says that the WAL ends before the target.
type notReached struct{ newest time.Time } // commit that there is; zero: none

// Error implements error.
func (e notReached) Error() string { return "the WAL in the store ends before that" }

// starved says that the store has failed before a server got to its target. It can go on.
type starved struct {
	error
	why, file string
}

func (s starved) Unwrap() error { return s.error }

var (
	fatalRE    = regexp.MustCompile(`(?m)(?:FATAL|PANIC):  (.*)$`)
	newestRE   = regexp.MustCompile(`last completed transaction was at log time (\S+ \S+)`)
	failedRE   = regexp.MustCompile(`FATAL:  could not restore file "([^"]+)" from archive`)
	replayedRE = regexp.MustCompile(`restored log file "([0-9A-F]{24})" from archive`)
)

// whyEnded says why a server has ended before it was there, by its log.
func whyEnded(log string) error {
	if strings.Contains(log, "recovery ended before configured recovery target was reached") {
		return notReached{newestCommit(log)}
	}
	if err := newSpace(log); err != nil {
		return err
	}
	if m := failedRE.FindStringSubmatch(log); m != nil {
		why := pgbackrest.WhyNoWAL(log)
		if why == nil {
			why = errors.New("pgBackRest does not say why")
		}
		text := fmt.Sprintf("the replay has stopped at the WAL file %s, which the store does not give: %s", m[1], why)
		return starved{cluster.Refusal(cluster.CodeUnavailable, "%s. Repeat the command when it does; if that file alone is damaged, choose a time before it", text), text, m[1]}
	}
	all := slices.DeleteFunc(fatalRE.FindAllStringSubmatch(log, -1), func(m []string) bool {
		return strings.HasPrefix(m[1], "the database system is ") // the answer to pgha's own connection attempts
	})
	if len(all) == 0 {
		lines := strings.Split(strings.TrimSpace(log), "\n")
		return fmt.Errorf("the scratch server has ended by itself: %s", lines[len(lines)-1])
	}
	why := all[0][1] // the others follow from it
	if strings.Contains(why, "could not access file") || strings.Contains(why, "could not load library") {
		return fmt.Errorf("the scratch server does not start: %s: install the package that has this library on this host too", why)
	}
	return damaged{fmt.Errorf("the scratch server does not start: %s", why)}
}

// newestCommit is the time of the last one that was replayed, by the log; zero where it
// does not say.
func newestCommit(log string) time.Time { return logTime(newestRE, log) }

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

// lastReplayed is the WAL file that was replayed last, by the log; "" before the first.
func lastReplayed(log string) string {
	all := replayedRE.FindAllStringSubmatch(log, -1)
	if len(all) == 0 {
		return ""
	}
	return all[len(all)-1][1]
}
