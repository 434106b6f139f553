package restore

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/cluster"
	"pgha/pgbackrest"
)

// controlled are the settings that a recovery has to have as the database had them, by
// their names in pg_controldata.
var controlled = map[string]string{
	"max_connections":      "max_connections",
	"max_worker_processes": "max_worker_processes",
	"max_wal_senders":      "max_wal_senders",
	"max_prepared_xacts":   "max_prepared_transactions",
	"max_locks_per_xact":   "max_locks_per_transaction",
}

// recoveryNeeds reads them from what pg_controldata prints.
func recoveryNeeds(control string) (map[string]string, error) {
	out := map[string]string{}
	for line := range strings.Lines(control) {
		name, value, _ := strings.Cut(line, " setting:")
		if setting, ok := controlled[name]; ok {
			out[setting] = strings.TrimSpace(value)
		}
	}
	for _, setting := range controlled {
		if out[setting] == "" {
			return nil, fmt.Errorf("pg_controldata does not tell %s", setting)
		}
	}
	if found := controlVersionRE.FindStringSubmatch(control); found != nil && found[1] >= "1800" {
		out["max_active_replication_origins"] = maxOrigins // PostgreSQL 18 has a separate limit
	}
	return out, nil
}

var controlVersionRE = regexp.MustCompile(`pg_control version number: +(\d{4})`)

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

// segmentSize reads how large the database's WAL files are from what pg_controldata prints.
func segmentSize(control string) (uint64, error) {
	for line := range strings.Lines(control) {
		if value, ok := strings.CutPrefix(line, "Bytes per WAL segment:"); ok {
			if size, err := strconv.ParseUint(strings.TrimSpace(value), 10, 32); err == nil && size > 0 {
				return size, nil
			}
		}
	}
	return 0, errors.New("pg_controldata does not tell the size of WAL files")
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
		name := strings.TrimSuffix(strings.TrimPrefix(strings.Trim(library, `"`), "$libdir/"), ".so")
		if library != "" && !slices.Contains(acting, name) {
			out = append(out, library)
		}
	}
	return strings.Join(out, ", ")
}

// settings are those of a scratch server.
func settings(needed map[string]string, preload string, readOnly bool) map[string]string {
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
		"hot_standby": "off",
		// Before PostgreSQL 18 this also limits replication origins.
		"max_replication_slots": maxOrigins,
	}
	maps.Copy(set, needed)
	if readOnly {
		set["default_transaction_read_only"] = "on"
	}
	return set
}

// lasting are the settings of a server that makes the data of the living one, by what
// pg_controldata prints: what it writes has to last, and to follow the same rules.
func lasting(control, preload string) (map[string]string, error) {
	needed, err := recoveryNeeds(control)
	if err != nil {
		return nil, err
	}
	set := settings(needed, preload, false)
	for _, name := range []string{"fsync", "synchronous_commit", "full_page_writes"} {
		set[name] = "on"
	}
	for line := range strings.Lines(control) {
		name, value, _ := strings.Cut(line, " setting:")
		if slices.Contains([]string{"wal_level", "wal_log_hints", "track_commit_timestamp"}, name) {
			set[name] = strings.TrimSpace(value)
		}
	}
	// The new history is archived from its first moment: all of its WAL is kept until there
	// is a command. Else a later restore would follow the old history without a word.
	set["archive_mode"], set["archive_command"] = "on", ""
	// A replica needs the WAL since before the histories part.
	set["wal_keep_size"], set["max_wal_size"] = "1GB", "4GB"
	return set, nil
}

// timelineOf reads the timeline of data that was stopped in order from what pg_controldata
// prints.
func timelineOf(control string) (uint32, error) {
	for line := range strings.Lines(control) {
		if value, ok := strings.CutPrefix(line, "Latest checkpoint's TimeLineID:"); ok {
			if n, err := strconv.ParseUint(strings.TrimSpace(value), 10, 32); err == nil && n > 0 {
				return uint32(n), nil
			}
		}
	}
	return 0, errors.New("pg_controldata does not tell the timeline")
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
	why string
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
		return starved{cluster.Refusal(cluster.CodeUnavailable, "%s. Repeat the command when it does; if that file alone is damaged, choose a time before it", text), text}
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
	return fmt.Errorf("the scratch server does not start: %s", why)
}

// newestCommit is the time of the last one that was replayed, by the log; zero where it
// does not say.
func newestCommit(log string) time.Time {
	m := newestRE.FindStringSubmatch(log)
	if m == nil {
		return time.Time{}
	}
	at, _ := time.Parse("2006-01-02 15:04:05.999999-07", m[1]) // zero for what it is not
	return at.UTC()
}

// lastReplayed is the WAL file that was replayed last, by the log; "" before the first.
func lastReplayed(log string) string {
	all := replayedRE.FindAllStringSubmatch(log, -1)
	if len(all) == 0 {
		return ""
	}
	return all[len(all)-1][1]
}
