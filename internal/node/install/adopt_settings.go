package install

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

// fileSetting is a line of an adopted PostgreSQL's configuration, as PostgreSQL
// itself has read it.
type fileSetting struct {
	Name, Value string
	Base        string // the value in force, in the parameter's own unit
	File        string
}

// droppedSetting is one that does not count any more.
type droppedSetting struct{ Name, Value, Why string }

// settled says what becomes of an adopted PostgreSQL's settings.
type settled struct {
	// Kept stand in its postgresql.conf: all that pgha does not forbid.
	Kept map[string]string
	// Carried are those of Kept that pgha would otherwise choose itself. As settings
	// of the cluster they stay, and can be changed.
	Carried map[string]string
	// Dropped are those that somebody has chosen and that cannot stay.
	Dropped []droppedSetting
}

// stockSettings are what initdb and Debian write into every postgresql.conf: nobody
// has chosen them.
var stockSettings = map[string]string{
	"shared_buffers": "128MB", "max_connections": "100", "max_wal_size": "1GB", "min_wal_size": "80MB",
	"log_line_prefix": "%m [%p] %q%u@%d ", "port": "5432", "ssl": "on", "wal_level": "replica",
	"ssl_cert_file": "/etc/ssl/certs/ssl-cert-snakeoil.pem", "ssl_key_file": "/etc/ssl/private/ssl-cert-snakeoil.key",
}

// placeSettings say where a server of its own has its files: with pgha they are
// elsewhere, and nobody misses them.
var placeSettings = map[string]bool{
	"data_directory": true, "hba_file": true, "ident_file": true, "external_pid_file": true, "stats_temp_directory": true,
	"unix_socket_directories": true, "cluster_name": true, "log_timezone": true, "cron.host": true,
}

// ownSettings is the part of ours that a former cluster of pgha's had chosen for
// its nodes alike, or by its profile: those follow this version and this cluster.
func ownSettings() map[string]bool {
	own, wide := map[string]bool{}, map[string]string{}
	for _, p := range (patroni.Config{Profile: patroni.ProfileWide}).Parameters() {
		wide[p.Name] = p.Value
	}
	for _, p := range (patroni.Config{Profile: patroni.ProfileFast}).Parameters() {
		own[p.Name] = p.Origin == patroni.OriginDefault || p.Value != wide[p.Name]
	}
	return own
}

// settle decides what becomes of the settings of an adopted PostgreSQL. list has
// them in the order in which PostgreSQL reads them.
func settle(list []fileSetting) settled {
	last := map[string]fileSetting{}
	for _, s := range list {
		s.Name = strings.ToLower(s.Name)
		if patroni.IsShared(s.Name) && s.Name != "wal_keep_size" {
			s.Value = s.Base // Patroni reads it too, and takes no 0x80 and no yes
		}
		last[s.Name] = s
	}
	var own map[string]bool // the file is that of a former cluster of pgha's
	if last["unix_socket_directories"].Value == config.DefaultPaths().PostgresSocket() {
		own = ownSettings()
		if command := last["archive_command"].Value; command == patroni.ArchiveNothing || strings.Contains(command, config.DefaultPaths().BackupConf()) {
			// Its backups are not this cluster's.
			own["archive_mode"], own["archive_command"], own["archive_timeout"] = true, true, true
		}
	}
	out := settled{Kept: map[string]string{}, Carried: map[string]string{}}
	for _, name := range slices.Sorted(maps.Keys(last)) {
		s := last[name]
		if placeSettings[name] || own[name] {
			continue
		}
		if stock, is := stockSettings[name]; is && s.Value == stock {
			continue
		}
		reason, owned := patroni.Owned(name)
		err := patroni.CheckParameter(name, s.Value)
		if err == nil {
			err = patroni.CheckShared(name, s.Value, s.Base)
		}
		switch {
		case owned && own != nil: // pgha had set it
		case owned:
			out.Dropped = append(out.Dropped, droppedSetting{name, s.Value, reason})
		case patroni.Adjustable(name) && !utf8.ValidString(s.Value):
			out.Dropped = append(out.Dropped, droppedSetting{name, fmt.Sprintf("%q", s.Value), "the settings of a cluster are UTF-8: set it again with pgha config set"})
		case err != nil:
			out.Dropped = append(out.Dropped, droppedSetting{name, s.Value, err.Error()})
		default:
			out.Kept[name] = s.Value
			if patroni.Adjustable(name) {
				out.Carried[name] = s.Value
			}
		}
	}
	if patroni.WantsCronWorkers(out.Kept) {
		out.Kept[patroni.CronWorkers] = "on"
	}
	return out
}

// conf is the postgresql.conf that holds what is kept. from is where it comes from.
func (s settled) conf(from string) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "%s%s\n", adoptedHeader, strings.ReplaceAll(from, "\n", " "))
	for _, name := range slices.Sorted(maps.Keys(s.Kept)) {
		b.WriteString(patroni.ConfLine(patroni.Parameter{Name: name, Value: s.Kept[name]}))
	}
	return []byte(b.String())
}

// notes name what does not count any more, a line a reason.
func (s settled) notes() []string {
	by := map[string][]string{}
	for _, d := range s.Dropped {
		by[d.Why] = append(by[d.Why], d.Name+"="+d.Value)
	}
	var out []string
	for _, why := range slices.Sorted(maps.Keys(by)) {
		out = append(out, fmt.Sprintf("not taken over: %s (%s)", strings.Join(by[why], ", "), why))
	}
	return out
}
