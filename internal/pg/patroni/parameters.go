package patroni

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Origin is the source of a parameter's value.
type Origin string

// The origins, in increasing order of precedence.
const (
	OriginDefault Origin = "default" // pgha's default for all nodes
	OriginSized   Origin = "sized"   // derived from the host's size or the profile
	OriginCluster Origin = "cluster" // the operator's, for all nodes
	OriginNode    Origin = "node"    // the operator's, for one node
)

// Parameter is a parameter of PostgreSQL as pgha sets it.
type Parameter struct {
	Name   string `json:"name"`
	Value  string `json:"value"`
	Origin Origin `json:"origin"`
	Owned  bool   `json:"owned,omitempty"` // the operator cannot set it
}

// NoopArchiveCommand is the archive_command of a cluster without backups: PostgreSQL treats its WAL as archived and removes it
// when no longer needed.
const NoopArchiveCommand = "/bin/true"

// ArchiveTimeout is how long a commit may remain unarchived when backups are enabled.
const ArchiveTimeout = "60s"

// CronWorkers is the parameter that makes pg_cron run jobs in background workers.
const CronWorkers = "cron.use_background_workers"

// NeedsCronWorkers reports whether settings preload pg_cron without configuring how its jobs run. By default each job connects to
// localhost, where PostgreSQL does not listen.
func NeedsCronWorkers(settings map[string]string) bool {
	preloaded := false
	for name, value := range settings {
		switch strings.ToLower(name) {
		case "shared_preload_libraries":
			preloaded = strings.Contains(value, "pg_cron")
		case CronWorkers, "cron.host":
			return false
		}
	}
	return preloaded
}

// Parameters returns the parameters that pgha sets on this node, sorted by name. It includes the shared parameters that pgha
// maintains in Patroni's config key.
func (c Config) Parameters() []Parameter {
	base, sized := c.defaultParameters(), c.localSizing()
	maps.Copy(base, safetyParameters())
	for name, value := range c.Tuning {
		base[name] = value
	}
	origin := map[string]Origin{}
	for name := range base {
		origin[name] = OriginDefault
	}
	for _, name := range profileParameters {
		origin[name] = OriginSized
	}
	for name := range sized {
		origin[name] = OriginSized
	}
	maps.Copy(base, sized)
	if NeedsCronWorkers(c.Postgres) {
		base[CronWorkers], origin[CronWorkers] = "on", OriginDefault
	}
	if c.Audit {
		base["log_connections"], origin["log_connections"] = "on", OriginDefault
		base["log_statement"], origin["log_statement"] = "ddl", OriginDefault
	}
	for _, l := range []struct {
		set    map[string]string
		origin Origin
	}{{c.Postgres, OriginCluster}, {c.NodePostgres, OriginNode}} {
		for name, value := range l.set {
			if _, reserved := ReservedReason(name); reserved || IsShared(name) && l.origin == OriginNode {
				continue // already rejected on input; never apply it
			}
			if c.Audit && (strings.EqualFold(name, "log_line_prefix") || strings.EqualFold(name, "log_connections")) {
				continue // pgha logs audit depends on them
			}
			// Parameter names are case-insensitive, so keep only one spelling.
			for existing := range base {
				if existing != name && strings.EqualFold(existing, name) {
					delete(base, existing)
				}
			}
			base[name], origin[name] = value, l.origin
		}
	}
	if c.Archive != "" {
		set := func(name, value string) {
			maps.DeleteFunc(base, func(existing string, _ any) bool { return strings.EqualFold(existing, name) })
			base[name], origin[name] = value, OriginDefault
		}
		always := false
		for existing, value := range base {
			always = always || strings.EqualFold(existing, "archive_mode") && strings.EqualFold(fmt.Sprint(value), "always")
		}
		if !always {
			set("archive_mode", "on")
		}
		set("archive_command", c.Archive)
		// If all data nodes are lost, at most a minute of commits is lost.
		set("archive_timeout", ArchiveTimeout)
	}
	out := make([]Parameter, 0, len(base))
	for _, name := range slices.Sorted(maps.Keys(base)) {
		_, reserved := ReservedReason(name)
		out = append(out, Parameter{Name: name, Value: fmt.Sprint(base[name]), Origin: origin[name], Owned: reserved})
	}
	return out
}

// localParameters returns the PostgreSQL settings for the node's own file, which override the config key. It omits shared
// parameters, which Patroni reads only from that key.
func (c Config) localParameters() map[string]any {
	out := map[string]any{}
	for _, p := range c.Parameters() {
		if !IsShared(p.Name) {
			out[p.Name] = p.Value
		}
	}
	return out
}

// sharedMinimum maps each shared parameter that an operator may set to its minimum, in the parameter's unit (MB for
// wal_keep_size). Patroni reads these only from the config key and passes them on PostgreSQL's command line, so they are equal on
// all nodes. It silently ignores a value below its minimum.
var sharedMinimum = map[string]int{
	"max_connections":           25,
	"max_wal_senders":           5, // two for each standby, and a base backup
	"max_replication_slots":     4,
	"max_worker_processes":      2,
	"max_locks_per_transaction": 32,
	"max_prepared_transactions": 0,
	"wal_keep_size":             16,
	"track_commit_timestamp":    0,
	"wal_level":                 0,
}

// IsShared reports whether a parameter has one value for all nodes.
func IsShared(name string) bool {
	_, ok := sharedMinimum[strings.ToLower(name)]
	return ok
}

// IsAdjustable reports whether pgha gives a parameter a default that the operator may override.
func IsAdjustable(name string) bool {
	name = strings.ToLower(name)
	if _, reserved := ReservedReason(name); reserved {
		return false
	}
	c := Config{}
	_, hasDefault := c.defaultParameters()[name]
	_, safety := safetyParameters()[name]
	_, sized := c.localSizing()[name]
	_, shared := sharedMinimum[name]
	return hasDefault || safety || sized || shared || tuning[name] != ""
}

// CheckShared validates the value of a shared parameter, which Patroni parses more strictly than PostgreSQL. base is the value in
// the parameter's unit, as shown in pg_settings.
func CheckShared(name, value, base string) error {
	name = strings.ToLower(name)
	minimum, ok := sharedMinimum[name]
	if !ok {
		return nil
	}
	switch name {
	case "track_commit_timestamp":
		if value != "on" && value != "off" {
			return fmt.Errorf("%s is %q: use on or off", name, value)
		}
		return nil
	case "wal_level":
		return nil // see CheckParameter
	case "wal_keep_size":
	default:
		if value == "" || strings.Trim(value, "0123456789") != "" {
			return fmt.Errorf("%s is %q: write it as a whole number", name, value)
		}
	}
	var n int
	if _, err := fmt.Sscan(base, &n); err != nil {
		return fmt.Errorf("%s is %q, which is not a number", name, base)
	}
	if n < minimum {
		return fmt.Errorf("%s is %s: the cluster needs at least %d", name, value, minimum)
	}
	return nil
}

// StandbyNeedsAtLeastPrimary reports whether a standby cannot run with a lower value of this parameter than its primary had. A
// decrease must be applied to the primary first.
func StandbyNeedsAtLeastPrimary(name string) bool {
	switch strings.ToLower(name) {
	case "max_connections", "max_wal_senders", "max_worker_processes", "max_locks_per_transaction", "max_prepared_transactions":
		return true
	}
	return false
}

// Reasons why pgha reserves a parameter.
const (
	reasonAddress  = "fencing, HAProxy and Patroni rely on the listen settings that pgha manages"
	reasonTLS      = "PostgreSQL's certificates and TLS settings are managed by pgha"
	reasonFiles    = "PostgreSQL's file locations are managed by pgha and Patroni"
	reasonHBA      = "pg_hba.conf is managed by pgha: add rules with pgha config set hba+=..."
	reasonFailover = "replication and failover rely on it, and Patroni sets it"
	reasonLog      = "pgha relies on the location and format of PostgreSQL's log files"
	reasonLogMode  = "the log may contain sensitive data: to give a log agent access, see pgha help give-a-log-agent-access"
	reasonProfile  = "the value follows the timeout profile of the whole cluster: pgha config set profile=..."
	reasonSafety   = "any other value can lose or corrupt data after a crash"
)

var reservedReasons = map[string]string{
	"listen_addresses": reasonAddress, "port": reasonAddress, "unix_socket_directories": reasonAddress,
	"unix_socket_permissions": reasonAddress, "unix_socket_group": reasonAddress, "bonjour": reasonAddress,
	"data_directory": reasonFiles, "config_file": reasonFiles, "external_pid_file": reasonFiles,
	"hba_file": reasonHBA, "ident_file": reasonFiles, "cluster_name": reasonFailover,
	"hot_standby": reasonFailover, "wal_log_hints": reasonFailover,
	"synchronous_standby_names": reasonFailover, "primary_conninfo": reasonFailover, "primary_slot_name": reasonFailover,
	"restart_after_crash": reasonFailover, "restore_command": reasonFailover,
	"promote_trigger_file": reasonFailover, "synchronized_standby_slots": reasonFailover,
	"idle_replication_slot_timeout": reasonFailover,
	"wal_sender_timeout":            reasonProfile, "wal_receiver_timeout": reasonProfile, "wal_receiver_status_interval": reasonProfile,
	"logging_collector": reasonLog, "log_destination": reasonLog, "log_directory": reasonLog,
	"log_filename": reasonLog, "log_file_mode": reasonLogMode,
	"log_rotation_age": reasonLog, "log_rotation_size": reasonLog, "log_truncate_on_rotation": reasonLog, "log_timezone": reasonLog,
	"password_encryption": "new passwords always use scram-sha-256",
	"fsync":               reasonSafety, "full_page_writes": reasonSafety,
	"zero_damaged_pages": reasonSafety, "ignore_invalid_pages": reasonSafety,
}

// ReservedReason reports whether only pgha may set a parameter, and why.
func ReservedReason(name string) (reason string, reserved bool) {
	name = strings.ToLower(name)
	switch {
	case strings.HasPrefix(name, "ssl"):
		return reasonTLS, true
	case strings.HasPrefix(name, "recovery_") && name != "recovery_init_sync_method" && name != "recovery_prefetch",
		strings.HasPrefix(name, "archive_cleanup"):
		return reasonFailover, true
	}
	reason, reserved = reservedReasons[name]
	return reason, reserved
}

// CheckParameter returns an error if pgha forbids the operator this setting, even if PostgreSQL would accept it.
func CheckParameter(name, value string) error {
	if reason, reserved := ReservedReason(name); reserved {
		return fmt.Errorf("%s cannot be set: %s", strings.ToLower(name), reason)
	}
	if strings.EqualFold(name, "wal_level") && value != "replica" && value != "logical" {
		return fmt.Errorf("wal_level is %q: use replica, or logical for logical replication", value)
	}
	if strings.EqualFold(name, "synchronous_commit") && !slices.Contains([]string{"on", "remote_apply"}, strings.ToLower(value)) {
		return fmt.Errorf("synchronous_commit %q would acknowledge commits that a failover loses: use on or remote_apply; "+
			"a role or session may override it, or the whole cluster with pgha config set async=on", value)
	}
	return nil
}

// ConfLine formats a parameter as a line of postgresql.conf.
func ConfLine(p Parameter) string { return p.Name + " = " + ConfQuote(p.Value) + "\n" }

// ConfQuote quotes a value for postgresql.conf.
func ConfQuote(s string) string {
	return "'" + strings.NewReplacer(`'`, `''`, `\`, `\\`, "\n", `\n`).Replace(s) + "'"
}
