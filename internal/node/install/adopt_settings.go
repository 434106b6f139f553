package install

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

// fileSetting is a configuration line as PostgreSQL parsed it.
type fileSetting struct {
	Name, Value string
	Base        string // the effective value, in the parameter's base unit
	File        string
}

type droppedSetting struct{ Name, Value, Reason string }

// adoptedSettings classifies the settings of an adopted PostgreSQL.
type adoptedSettings struct {
	// Retained holds all settings that pgha allows. They go into postgresql.conf.
	Retained map[string]string
	// ClusterWide is the subset of Retained that pgha would otherwise choose itself. As cluster settings they persist and can be changed.
	ClusterWide map[string]string
	// Dropped lists explicitly configured settings that cannot be retained.
	Dropped []droppedSetting
}

// stockSettings are the defaults that initdb and Debian write into every postgresql.conf.
var stockSettings = map[string]string{
	"shared_buffers": "128MB", "max_connections": "100", "max_wal_size": "1GB", "min_wal_size": "80MB",
	"log_line_prefix": "%m [%p] %q%u@%d ", "port": "5432", "ssl": "on", "wal_level": "replica",
	"ssl_cert_file": "/etc/ssl/certs/ssl-cert-snakeoil.pem", "ssl_key_file": "/etc/ssl/private/ssl-cert-snakeoil.key",
}

// locationSettings locate a standalone server's files. pgha uses other locations and drops them silently.
var locationSettings = map[string]bool{
	"data_directory": true, "hba_file": true, "ident_file": true, "external_pid_file": true, "stats_temp_directory": true,
	"unix_socket_directories": true, "cluster_name": true, "log_timezone": true, "cron.host": true,
}

// generatedSettings returns the parameters that a former pgha cluster set by default or by profile. They take the values of this
// version and cluster.
func generatedSettings() map[string]bool {
	generated, wide := map[string]bool{}, map[string]string{}
	for _, p := range (patroni.Config{Profile: patroni.ProfileWide}).Parameters() {
		wide[p.Name] = p.Value
	}
	for _, p := range (patroni.Config{Profile: patroni.ProfileFast}).Parameters() {
		generated[p.Name] = p.Origin == patroni.OriginDefault || p.Value != wide[p.Name]
	}
	return generated
}

// classifySettings decides which settings to retain. list must be in the order in which PostgreSQL reads it.
func classifySettings(list []fileSetting) adoptedSettings {
	last := map[string]fileSetting{}
	for _, s := range list {
		s.Name = strings.ToLower(s.Name)
		if patroni.IsShared(s.Name) && s.Name != "wal_keep_size" {
			s.Value = s.Base // Patroni cannot parse forms such as 0x80 or yes
		}
		last[s.Name] = s
	}
	var generated map[string]bool // non-nil for a former pgha cluster
	if last["unix_socket_directories"].Value == config.DefaultPaths().PostgresSocket() {
		generated = generatedSettings()
		if command := last["archive_command"].Value; command == patroni.NoopArchiveCommand ||
			strings.Contains(command, config.DefaultPaths().BackupConf()) {
			// Do not inherit the former cluster's backups.
			generated["archive_mode"], generated["archive_command"], generated["archive_timeout"] = true, true, true
		}
	}
	out := adoptedSettings{Retained: map[string]string{}, ClusterWide: map[string]string{}}
	for _, name := range slices.Sorted(maps.Keys(last)) {
		s := last[name]
		if locationSettings[name] || generated[name] || generated != nil && patroni.IsTuningDefault(name, s.Value) {
			continue
		}
		if stock, ok := stockSettings[name]; ok && s.Value == stock {
			continue
		}
		reason, owned := patroni.ReservedReason(name)
		err := cmp.Or(patroni.CheckParameter(name, s.Value), config.CheckValue(name, s.Value))
		if err == nil {
			err = patroni.CheckShared(name, s.Value, s.Base)
		}
		switch {
		case owned && generated != nil: // pgha had set it
		case owned:
			out.Dropped = append(out.Dropped, droppedSetting{name, s.Value, reason})
		case patroni.IsAdjustable(name) && !utf8.ValidString(s.Value):
			out.Dropped = append(out.Dropped,
				droppedSetting{name, fmt.Sprintf("%q", s.Value), "cluster settings must be UTF-8: " +
					"set the value again with pgha config set"})
		case err != nil:
			out.Dropped = append(out.Dropped, droppedSetting{name, s.Value, err.Error()})
		default:
			out.Retained[name] = s.Value
			if patroni.IsAdjustable(name) {
				out.ClusterWide[name] = s.Value
			}
		}
	}
	if patroni.NeedsCronWorkers(out.Retained) {
		out.Retained[patroni.CronWorkers] = "on"
	}
	return out
}

// renderConf returns a postgresql.conf with the retained settings and a header that names source.
func (s adoptedSettings) renderConf(source string) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "%s%s\n", adoptedHeader, strings.ReplaceAll(source, "\n", " "))
	for _, name := range slices.Sorted(maps.Keys(s.Retained)) {
		b.WriteString(patroni.ConfLine(patroni.Parameter{Name: name, Value: s.Retained[name]}))
	}
	return []byte(b.String())
}

// notes lists the dropped settings, one line per reason.
func (s adoptedSettings) notes() []string {
	byReason := map[string][]string{}
	for _, d := range s.Dropped {
		byReason[d.Reason] = append(byReason[d.Reason], d.Name+"="+d.Value)
	}
	var out []string
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		out = append(out, fmt.Sprintf("not taken over: %s (%s)", strings.Join(byReason[reason], ", "), reason))
	}
	return out
}

// spareSlots is the headroom above an adopted server's replication slots: each member needs a slot.
const spareSlots = 10

// reserveSlots raises max_replication_slots to fit both the existing slots and the members' slots.
func (s adoptedSettings) reserveSlots(existing int) {
	limit, _ := strconv.Atoi(s.ClusterWide["max_replication_slots"]) // 0 means pgha's default
	if need := existing + spareSlots; existing > 0 && limit < need {
		s.ClusterWide["max_replication_slots"] = strconv.Itoa(need)
	}
}
