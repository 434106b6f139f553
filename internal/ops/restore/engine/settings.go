package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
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

// WithoutJobLibraries removes jobLibraries from a shared_preload_libraries value. The other libraries may be needed to read the data.
func WithoutJobLibraries(preload string) string {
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
func scratchSettings(control pgdata.Control, preload string, readOnly bool) map[string]string {
	set := map[string]string{
		// Override the paths and addresses in the backup's configuration.
		"config_file": os.DevNull, "listen_addresses": "", "port": fmt.Sprint(Port), "unix_socket_permissions": "0700",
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
	maps.Copy(set, walSizeSettings(control.SegmentSize))
	if control.Version >= 1800 {
		set["max_active_replication_origins"] = maxOrigins // PostgreSQL 18 has a separate limit
	}
	if readOnly {
		set["default_transaction_read_only"] = "on"
	}
	return set
}

// walSizeSettings raises those of PostgreSQL's default WAL sizes that are below two segments, because the server would refuse to start.
func walSizeSettings(segmentSize uint64) map[string]string {
	defaultsMB := map[string]uint64{"min_wal_size": 80, "max_wal_size": 1024}
	requiredMB := (2 * segmentSize) >> 20
	set := map[string]string{}
	for name, defaultMB := range defaultsMB {
		if defaultMB < requiredMB {
			set[name] = fmt.Sprintf("%dMB", requiredMB)
		}
	}
	return set
}

// durableSettings returns the settings of a recovery whose data will go live. Its writes must be durable and use the WAL settings
// from pg_control.
func durableSettings(control pgdata.Control, preload string) map[string]string {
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

// serverSettings returns the settings of a recovering server, and creates its socket directory. The backup's own
// configuration is ignored: it names other paths and claims all of the host's memory.
func (w Workspace) serverSettings(ctx context.Context, durable, readOnly bool) (map[string]string, error) {
	control, err := w.Tools().ReadControl(ctx, w.DataDir())
	if err != nil {
		return nil, err
	}
	preload, err := w.RunTool(ctx, "postgres", "-D", w.DataDir(), "-C", "shared_preload_libraries")
	if err != nil {
		return nil, err
	}
	// The WAL may have records of a library that was added after the backup.
	preload = WithoutJobLibraries(preload + "," + w.Settings["shared_preload_libraries"])
	set := scratchSettings(control, preload, readOnly)
	if durable {
		set = durableSettings(control, preload)
	}
	raisePreparedLimit(set, w.Settings)
	if err := fsx.MakeDir(w.RunDir, 0o711, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return nil, err
	}
	if err := errors.Join(fsx.RemoveAll(w.SocketDir()), w.Mkdir(w.SocketDir())); err != nil {
		return nil, err
	}
	hba := filepath.Join(w.RunDir, "pg_hba.conf")
	// Only root and the data's owner can enter the socket directory.
	if err := fsx.WriteFile(hba, []byte("local all all trust\n"), 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return nil, err
	}
	set["hba_file"], set["unix_socket_directories"] = hba, w.SocketDir()
	return set, nil
}
