package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// surveyTimeout bounds the look at a PostgreSQL that is to be taken over.
const surveyTimeout = 5 * time.Minute

// adoptedHeader begins the postgresql.conf that a PostgreSQL gets when it is taken
// over.
const adoptedHeader = "# Taken over by pgha from "

// beforeSuffix is on the copies of what an adoption replaces.
const beforeSuffix = ".before-pgha"

// Adoption is what was found out about a PostgreSQL that a new cluster takes over.
type Adoption struct {
	Dir, SystemID string

	server   singleUser
	settings settled
	notes    []string
	networks []netip.Prefix // from where its pg_hba.conf let clients in
	md5      bool           // there are roles whose password is stored as MD5
}

// Notes say what is not as before, a line a matter. clients are the networks that the
// new cluster lets in.
func (a *Adoption) Notes(clients []netip.Prefix) []string {
	var out []string
	for _, n := range a.networks {
		if !slices.ContainsFunc(clients, func(c netip.Prefix) bool { return c.Bits() <= n.Bits() && c.Contains(n.Addr()) }) {
			out = append(out, n.String())
		}
	}
	if len(out) == 0 {
		return a.notes
	}
	return append(slices.Clone(a.notes), fmt.Sprintf("pg_hba.conf has let clients in from %[1]s, which this cluster does not: if they still come from there, pgha config set clients+=%[1]s", strings.Join(out, ",")))
}

// networksOf reads addresses and masks of pg_hba.conf. A host's own addresses are no
// clients'.
func networksOf(rows [][]string) []netip.Prefix {
	var out []netip.Prefix
	for _, r := range rows {
		addr, err := netip.ParseAddr(r[0])
		if err != nil || addr.IsLoopback() {
			continue
		}
		mask := net.IPMask(net.ParseIP(r[1]).To4())
		if addr.Is6() {
			mask = net.IPMask(net.ParseIP(r[1]).To16())
		}
		if ones, bits := mask.Size(); bits > 0 {
			out = append(out, netip.PrefixFrom(addr, ones).Masked())
		}
	}
	slices.SortFunc(out, netip.Prefix.Compare)
	return slices.Compact(out)
}

// LookAdoptable refuses a directory that can never be taken over as it is. It reads
// files alone, and may be asked while PostgreSQL runs there.
func LookAdoptable(dir string) (patroni.DataDirInfo, error) {
	info, err := patroni.InspectDataDir(dir)
	if err != nil {
		return info, err
	}
	switch {
	case info.State != patroni.DataDirValid:
		return info, fmt.Errorf("%s is not a PostgreSQL data directory", dir)
	case info.Recovery:
		return info, fmt.Errorf("%s is a restored backup whose recovery is still to come (recovery.signal): start PostgreSQL on it, wait until it is promoted, stop it, and try again", dir)
	case info.Standby:
		return info, fmt.Errorf("%s belongs to a standby: adopt the primary's data directory; if the primary is lost, promote this one first (pg_ctl promote) and stop it", dir)
	}
	if err := patroni.SupportedPostgres(info.Major); err != nil {
		return info, fmt.Errorf("%s is of PostgreSQL %d: bring it to a version that pgha runs with pg_upgrade first: %w", dir, info.Major, err)
	}
	own, err := postgresUser()
	if err == nil && info.UID != int(own.UID) {
		return info, fmt.Errorf("%s belongs to uid %d, PostgreSQL runs as uid %d: chown -R %s %s first", dir, info.UID, own.UID, patroni.OSUser, dir)
	}
	return info, checkPlaces(dir)
}

// checkPlaces looks for the places outside of its directory that a database uses: a
// disk may not be mounted.
func checkPlaces(dir string) error {
	links, err := filepath.Glob(filepath.Join(dir, "pg_tblspc", "*"))
	if err != nil {
		return fmt.Errorf("look for table spaces: %w", err)
	}
	for _, link := range append(links, filepath.Join(dir, "pg_wal")) {
		if _, err := os.Stat(link); err != nil {
			to, rerr := os.Readlink(link)
			if rerr != nil {
				to = link
			}
			return fmt.Errorf("%s of this database is not there (%s leads to it): mount its disk first", to, link)
		}
	}
	return nil
}

// CheckAdoptable refuses a directory that is not the data of a PostgreSQL that
// was shut down in order. It returns what it found.
func CheckAdoptable(dir string) (patroni.DataDirInfo, error) {
	info, err := LookAdoptable(dir)
	switch {
	case err != nil:
		return info, err
	case info.Running:
		return info, fmt.Errorf("a PostgreSQL runs on %s (pid %d): stop it first (systemctl stop postgresql)", dir, info.PID)
	case info.CleanShutdown && !info.Backup:
		return info, nil
	}
	why := "the PostgreSQL of " + dir + " was not shut down in order"
	if info.Backup {
		why = dir + " is a backup that was restored and has not been recovered"
	}
	pg, err := ChoosePostgres(info.Major)
	if err != nil {
		return info, fmt.Errorf("%s: %w", why, err)
	}
	server := singleUser{binDir: pg.BinDir, dir: dir}
	if server.conf, err = server.findConf(info); err != nil {
		return info, err
	}
	return info, fmt.Errorf("%s: start it and stop it, or have it recover with\n  %s\nand try again", why, server.recoverCommand())
}

var configFileRE = regexp.MustCompile(`"(?:--)?config[-_]file=([^"]+)"`)

// findConf returns the postgresql.conf that the server of a data directory ran with:
// Debian keeps it in /etc/postgresql.
func (s singleUser) findConf(info patroni.DataDirInfo) (string, error) {
	inside := filepath.Join(s.dir, "postgresql.conf")
	if text, err := fsx.ReadFile(inside); err == nil && strings.HasPrefix(string(text), adoptedHeader) {
		return inside, nil // an adoption that was interrupted
	}
	// What it was started with last. Another server's own directory is not meant.
	if text, err := postgres.ReadDataFile(s.dir, "postmaster.opts"); err == nil {
		if m := configFileRE.FindStringSubmatch(string(text)); m != nil && isFile(m[1]) && !isFile(filepath.Join(filepath.Dir(m[1]), "PG_VERSION")) {
			return m[1], nil
		}
	}
	for _, name := range []string{inside, filepath.Join(s.dir, "postgresql.base.conf")} {
		if isFile(name) {
			return name, nil
		}
	}
	debian := filepath.Join("/etc/postgresql", fmt.Sprint(info.Major), filepath.Base(s.dir), "postgresql.conf")
	if _, err := os.Stat(debian); err == nil {
		return debian, nil
	} else if !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read settings of the adopted PostgreSQL: %w", err)
	}
	return os.DevNull, nil
}

// variableRE is a line of Debian's file environment, whose values may be quoted.
var variableRE = regexp.MustCompile(`^\s*([a-zA-Z0-9_.-]+)\s*[=\s]\s*(?:'((?:[^'\\]|''|\\.)*)'|([^\s'#]+))\s*(?:#.*)?$`)

// Environment returns the variables that Debian has given to the server of a data
// directory: they stand beside its postgresql.conf.
func Environment(dir string) map[string]string {
	text, err := postgres.ReadDataFile(dir, "postmaster.opts")
	m := configFileRE.FindStringSubmatch(string(text))
	if err != nil || m == nil {
		return nil
	}
	text, err = fsx.ReadFile(filepath.Join(filepath.Dir(m[1]), "environment"))
	if err != nil {
		return nil
	}
	env := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if v := variableRE.FindStringSubmatch(strings.TrimRight(line, "\r\n")); v != nil {
			value := strings.ReplaceAll(escapedRE.ReplaceAllString(v[2], "$1"), "''", "'") + v[3]
			if config.CheckEnvVar(v[1], value) == nil {
				env[v[1]] = value
			}
		}
	}
	return env
}

var escapedRE = regexp.MustCompile(`\\(.)`)

func isFile(path string) bool {
	st, err := os.Stat(path)
	return err == nil && st.Mode().IsRegular()
}

const (
	askSettings = `SELECT ARRAY[f.name, f.setting, s.setting, f.sourcefile] FROM pg_file_settings f
LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name) ORDER BY f.seqno`
	askSlots      = `SELECT ARRAY[slot_name::text, slot_type, plugin::text, database::text] FROM pg_replication_slots ORDER BY slot_name`
	askMD5        = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolcanlogin AND rolpassword LIKE 'md5%' ORDER BY rolname`
	askSuperuser  = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolname = '` + patroni.Superuser + `' AND rolsuper AND rolcanlogin`
	askTaken      = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolname IN ('` + patroni.ReplicationUser + `', '` + patroni.RewindUser + `', '` + patroni.MonitorUser + `') AND rolpassword IS NOT NULL ORDER BY rolname`
	askTablespace = `SELECT ARRAY[pg_tablespace_location(oid)] FROM pg_tablespace WHERE pg_tablespace_location(oid) <> '' ORDER BY 1`
	askNetworks   = `SELECT DISTINCT ARRAY[address, netmask] FROM pg_hba_file_rules WHERE type LIKE 'host%' AND auth_method <> 'reject' AND database <> '{replication}' AND netmask IS NOT NULL`
	// By these somebody came in who may have no password.
	askMethods    = `SELECT DISTINCT ARRAY[auth_method] FROM pg_hba_file_rules WHERE auth_method NOT IN ('scram-sha-256', 'md5', 'password', 'reject') AND database <> '{replication}' AND user_name <> '{` + patroni.Superuser + `}' ORDER BY 1`
	askNoPassword = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolcanlogin AND rolpassword IS NULL AND rolname NOT IN ('` + patroni.Superuser + `', '` + patroni.ReplicationUser + `', '` + patroni.RewindUser + `') AND rolname !~ '^pgha' ORDER BY rolname`
	askLocales    = `SELECT DISTINCT ARRAY[l::text, datname::text] FROM pg_database, unnest(ARRAY[datcollate, datctype]) AS l`
)

// Survey looks at a PostgreSQL that is to be taken over, with the programs that will
// run it. Nothing is changed. It refuses, with PostgreSQL's own words, what would not
// start, and names what would be lost.
func Survey(ctx context.Context, binDir, dir string) (*Adoption, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, surveyTimeout, fmt.Errorf("PostgreSQL has not answered within %s", surveyTimeout))
	defer cancel()
	info, err := CheckAdoptable(dir)
	if err != nil {
		return nil, err
	}
	own, err := postgresUser()
	if err != nil {
		return nil, err
	}
	a := &Adoption{Dir: dir, SystemID: info.SystemID, server: singleUser{binDir: binDir, dir: dir, owner: own}}
	if a.server.conf, err = a.server.findConf(info); err != nil {
		return nil, err
	}
	// Without one nothing was let in, and nothing is lost: Debian has it in /etc, which
	// a backup may not have brought along, and an interrupted adoption does not name.
	if hba, err := a.server.value(ctx, "hba_file"); err == nil && !isFile(hba) {
		a.server.more = []string{"hba_file=" + os.DevNull}
	}
	answers, err := a.server.run(ctx, nil, askSettings, askSlots, askMD5, askSuperuser, askTaken, askTablespace, askLocales, askNetworks, askMethods, askNoPassword)
	if err != nil {
		return nil, a.refuse(err)
	}
	settings, slots, md5, superuser, taken, spaces, locales := answers[0], answers[1], answers[2], answers[3], answers[4], answers[5], answers[6]
	if len(superuser) == 0 {
		return nil, fmt.Errorf("pgha works as the superuser %[1]s, and this database has none that may log in: start the old server, run CREATE ROLE %[1]s SUPERUSER LOGIN (or ALTER ROLE), stop it, and try again", patroni.Superuser)
	}
	if err := a.checkLocales(ctx, locales); err != nil {
		return nil, err
	}
	var list []fileSetting
	for _, r := range settings {
		list = append(list, fileSetting{r[0], r[1], r[2], r[3]})
	}
	a.settings = settle(list)
	a.settings.keepSlots(slots)
	a.networks = networksOf(answers[7])
	a.note(slots, md5, taken, spaces)
	a.noteLogins(answers[8], answers[9])
	if env := Environment(dir); len(env) > 0 {
		a.notes = append(a.notes, fmt.Sprintf("the server's environment stays (%s): give it to the second data node too, as postgres.environment in its %s",
			strings.Join(slices.Sorted(maps.Keys(env)), ", "), config.DefaultPaths().Config()))
	}
	return a, nil
}

// refuse says what to do about a PostgreSQL that does not start.
func (a *Adoption) refuse(err error) error {
	do := "fix that, see that the old server starts, stop it, and try again"
	text := err.Error()
	marked := markedFile(text)
	switch {
	case marked != "":
		do = marked + " was saved as UTF-16, or with a byte-order mark: save it as plain UTF-8, and try again"
	case strings.Contains(text, "could not access file"), strings.Contains(text, "could not load library"):
		do = "install the package that has this library, and try again"
	case strings.Contains(text, "setlocale"), strings.Contains(text, `parameter "lc_`):
		do = "make this locale (dpkg-reconfigure locales), and try again"
	case strings.Contains(text, `database "postgres" does not exist`):
		do = "start the old server, run CREATE DATABASE postgres, stop it, and try again"
	}
	return fmt.Errorf("the database of %s does not start with the settings of %s: %w: %s", a.Dir, a.server.conf, err, do)
}

var fileRE = regexp.MustCompile(`file "([^"]+)"`)

// markedFile finds, among the files that PostgreSQL complains of, one that begins with
// a byte-order mark: nobody sees it.
func markedFile(complaint string) string {
	for _, m := range fileRE.FindAllStringSubmatch(complaint, -1) {
		text, err := fsx.ReadFile(m[1])
		if err != nil {
			continue
		}
		for _, mark := range []string{"\ufeff", "\xff\xfe", "\xfe\xff"} {
			if strings.HasPrefix(string(text), mark) {
				return m[1]
			}
		}
	}
	return ""
}

// checkLocales asks whether this host has the locale of every database.
func (a *Adoption) checkLocales(ctx context.Context, rows [][]string) error {
	known := map[string]bool{}
	for _, r := range rows {
		if known[r[0]] {
			continue
		}
		known[r[0]] = true
		if _, err := a.server.value(ctx, "lc_monetary", "lc_monetary="+r[0]); err != nil {
			return fmt.Errorf("the database %q needs the locale %q, which this host lacks: make it (dpkg-reconfigure locales), and try again", r[1], r[0])
		}
	}
	return nil
}

// slotsToSpare is how many more replication slots there may be than an adopted
// PostgreSQL had: each member has one.
const slotsToSpare = 10

// keepSlots sees to it that the members' slots fit beside those that are there.
func (s settled) keepSlots(slots [][]string) {
	most, _ := strconv.Atoi(s.Carried["max_replication_slots"]) // 0 is pgha's own
	if need := len(slots) + slotsToSpare; len(slots) > 0 && most < need {
		s.Carried["max_replication_slots"] = strconv.Itoa(need)
	}
}

func (a *Adoption) note(slots, md5, taken, spaces [][]string) {
	say := func(format string, args ...any) { a.notes = append(a.notes, fmt.Sprintf(format, args...)) }
	a.notes = append(a.notes, a.settings.notes()...)
	if len(md5) > 0 {
		a.md5 = true
		say("these roles have a password stored as MD5, and are let in with it: %s; set it again (pgha user passwd NAME), and then pgha config set md5=off", column(md5))
	}
	if len(taken) > 0 {
		say("these roles are pgha's, which log in by certificate alone; their passwords are taken away: %s", column(taken))
	}
	if physical := slices.DeleteFunc(slots, func(s []string) bool { return s[1] == "logical" }); len(physical) > 0 {
		say("these physical replication slots stay on this server, and keep WAL there: %s; have a backup tool's go with the primary (pgha config set slots+=NAME), and drop those of old standbys (SELECT pg_drop_replication_slot('NAME'))", column(physical))
	}
	if len(spaces) > 0 {
		say("before pgha join, make the places of the table spaces on the second host too, empty and owned by %s: %s", patroni.OSUser, column(spaces))
	}
}

// noteLogins names the ways to log in that end, and who has no other. Debian lets every
// user of the host in by peer: that alone tells nothing.
func (a *Adoption) noteLogins(methods, without [][]string) {
	ended := column(methods)
	if ended == "" || ended == "peer" && len(without) == 0 {
		return
	}
	text := "nobody logs in by " + ended + " any more, or over the socket in /var/run/postgresql: clients need a password"
	if len(without) > 0 {
		text += "; these roles have none, and are locked out until you give them one (pgha user passwd NAME): " + column(without)
	}
	a.notes = append(a.notes, text)
}

// column lists the first texts of rows, as they can be typed.
func column(rows [][]string) string {
	var out []string
	for _, r := range rows {
		out = append(out, shellWord(r[0]))
	}
	return strings.Join(out, ", ")
}

// take makes the data directory fit for Patroni: pgha's roles are there, and its
// settings stand inside. What is replaced stays beside.
func (a *Adoption) take(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, surveyTimeout, fmt.Errorf("PostgreSQL has not answered within %s", surveyTimeout))
	defer cancel()
	answers, err := a.server.run(ctx, patroni.RoleSQL(), "SELECT ARRAY[d] FROM ("+patroni.RoleDriftSQL()+") AS q (d)")
	if err != nil {
		return fmt.Errorf("create database roles: %w", err)
	}
	if len(answers[0]) > 0 {
		return fmt.Errorf("create database roles: %s", column(answers[0]))
	}
	// In this order an interruption leaves all settings in force: what PostgreSQL
	// has read of postgresql.auto.conf stands in the new file.
	for _, f := range []struct {
		name string
		text []byte
	}{
		{"postgresql.conf", a.settings.conf(a.server.conf)},
		{"postgresql.auto.conf", []byte("# Do not edit this file manually!\n# It will be overwritten by the ALTER SYSTEM command.\n")},
	} {
		if err := a.replace(f.name, f.text); err != nil {
			return err
		}
	}
	// Patroni would take it for the operator's file.
	base := filepath.Join(a.Dir, "postgresql.base.conf")
	if err := fsx.Rename(base, base+beforeSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("move old settings aside: %w", err)
	}
	return fsx.SyncDir(a.Dir)
}

// replace writes one of PostgreSQL's files. The first one that stood there stays
// beside, with the suffix beforeSuffix.
func (a *Adoption) replace(name string, text []byte) error {
	path := filepath.Join(a.Dir, name)
	uid, gid := int(a.server.owner.UID), int(a.server.owner.GID)
	old, err := fsx.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read old settings: %w", err)
	}
	if _, there := os.Lstat(path + beforeSuffix); err == nil && errors.Is(there, fs.ErrNotExist) {
		if err := fsx.WriteFile(path+beforeSuffix, old, 0o600, uid, gid); err != nil {
			return fmt.Errorf("keep old settings: %w", err)
		}
	}
	if err := fsx.WriteFile(path, text, 0o600, uid, gid); err != nil {
		return fmt.Errorf("write settings: %w", err)
	}
	return nil
}
