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
	"pgha/internal/base/stall"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// adoptStallLimit applies to each step of an adoption.
const adoptStallLimit = 5 * time.Minute

// adoptedHeader starts the postgresql.conf that an adoption writes.
const adoptedHeader = "# Taken over by pgha from "

// backupSuffix marks the copies of files that an adoption replaces.
const backupSuffix = ".before-pgha"

// Adoption is the plan for taking over an existing PostgreSQL in a new cluster.
type Adoption struct {
	Dir, SystemID string

	server   singleUser
	settings adoptedSettings
	notes    []string
	networks []netip.Prefix // client networks in the old pg_hba.conf
	md5      bool           // there are roles whose password is stored as MD5
	logins   []login

	restoreRoles [][]string // the rows of restoreRolesQuery
}

// parseHBANetworks parses address and mask pairs from pg_hba.conf, skipping loopback addresses.
func parseHBANetworks(rows [][]string) []netip.Prefix {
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

// PrecheckAdoptable rejects a directory that cannot be adopted as it is. It only reads files, so PostgreSQL may be running.
func PrecheckAdoptable(dir string) (patroni.DataDirInfo, error) {
	info, err := patroni.InspectDataDir(dir)
	if err != nil {
		return info, err
	}
	switch {
	case info.Unfinished != "":
		return info, fmt.Errorf("%s cannot be adopted: %w", dir, info.Unfinished.Err())
	case info.State != patroni.DataDirValid:
		return info, fmt.Errorf("%s is not a PostgreSQL data directory", dir)
	case info.Recovery:
		return info, fmt.Errorf("%s is a restored backup that still needs recovery (recovery.signal): start PostgreSQL on it, "+
			"wait for the promotion, stop PostgreSQL, and try again", dir)
	case info.Standby:
		return info, fmt.Errorf("%s belongs to a standby: adopt the primary's data directory; if the primary is lost, promote this one first (pg_ctl promote) and stop it", dir)
	}
	if err := patroni.CheckPostgresVersion(info.Major); err != nil {
		return info, fmt.Errorf("%s is from PostgreSQL %d: upgrade to a supported version with pg_upgrade first: %w", dir, info.Major, err)
	}
	owner, err := postgresUser()
	if err == nil && info.UID != int(owner.UID) {
		return info, fmt.Errorf("%s belongs to uid %d, PostgreSQL runs as uid %d: chown -R %s %s first",
			dir, info.UID, owner.UID, patroni.OSUser, dir)
	}
	return info, checkLinkedDirs(dir)
}

// checkLinkedDirs checks that the tablespace and WAL locations exist: a disk may not be mounted.
func checkLinkedDirs(dir string) error {
	links, err := filepath.Glob(filepath.Join(dir, "pg_tblspc", "*"))
	if err != nil {
		return fmt.Errorf("list tablespaces: %w", err)
	}
	for _, link := range append(links, filepath.Join(dir, "pg_wal")) {
		if _, err := os.Stat(link); err != nil {
			target, rerr := os.Readlink(link)
			if rerr != nil {
				target = link
			}
			return fmt.Errorf("%s is missing (%s links to it): mount its disk first", target, link)
		}
	}
	return nil
}

// CheckAdoptable inspects dir and rejects it unless it is the data directory of a cleanly shut down PostgreSQL.
func CheckAdoptable(dir string) (patroni.DataDirInfo, error) {
	info, err := PrecheckAdoptable(dir)
	switch {
	case err != nil:
		return info, err
	case info.Running:
		return info, fmt.Errorf("PostgreSQL is running on %s (pid %d): stop it first (systemctl stop postgresql)", dir, info.PID)
	case info.CleanShutdown && !info.HasBackupLabel:
		return info, nil
	}
	reason := "PostgreSQL in " + dir + " was not shut down cleanly"
	if info.HasBackupLabel {
		reason = dir + " is a backup that was restored and has not been recovered"
	}
	pg, err := ChoosePostgres(info.Major)
	if err != nil {
		return info, fmt.Errorf("%s: %w", reason, err)
	}
	server := singleUser{binDir: pg.BinDir, dir: dir}
	server.conf, err = server.findConf(info)
	if err != nil {
		return info, err
	}
	return info, fmt.Errorf("%s: start and stop the server, or run crash recovery with\n  %s\nand try again",
		reason, server.recoverCommand())
}

var configFileRE = regexp.MustCompile(`"(?:--)?config[-_]file=([^"]+)"`)

// findConf returns the postgresql.conf that the server of a data directory ran with:
// Debian keeps it in /etc/postgresql.
func (s singleUser) findConf(info patroni.DataDirInfo) (string, error) {
	inside := filepath.Join(s.dir, "postgresql.conf")
	if text, err := fsx.ReadFile(inside); err == nil && strings.HasPrefix(string(text), adoptedHeader) {
		return inside, nil // an adoption that was interrupted
	}
	// Use the file from the last start, unless it lies in a data directory, which may be another server's.
	if text, err := postgres.ReadDataFile(s.dir, "postmaster.opts"); err == nil {
		if m := configFileRE.FindStringSubmatch(string(text)); m != nil && isFile(m[1]) &&
			!isFile(filepath.Join(filepath.Dir(m[1]), "PG_VERSION")) {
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

// variableRE matches a line of Debian's "environment" file. Values may be quoted.
var variableRE = regexp.MustCompile(`^\s*([a-zA-Z0-9_.-]+)\s*[=\s]\s*(?:'((?:[^'\\]|''|\\.)*)'|([^\s'#]+))\s*(?:#.*)?$`)

// Environment returns the server's variables from Debian's "environment" file, next to postgresql.conf.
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

// PlanAdoption inspects an existing PostgreSQL, without changing it, using the binaries that will run it. It returns PostgreSQL's
// own error if the server would not start, and adds notes on everything that would be lost.
func PlanAdoption(ctx context.Context, binDir, dir string) (*Adoption, error) {
	ctx, cancel := stall.WithLimit(ctx, adoptStallLimit)
	defer cancel()
	info, err := CheckAdoptable(dir)
	if err != nil {
		return nil, err
	}
	a, err := newAdoption(binDir, dir, info)
	if err != nil {
		return nil, err
	}
	// A missing pg_hba.conf admits no client, so ignoring it loses nothing. Debian stores the file in /etc, which a backup may
	// omit and an interrupted adoption no longer references.
	if hba, err := a.server.showParameter(ctx, "hba_file"); err == nil && !isFile(hba) {
		a.server.extraOptions = []string{"hba_file=" + os.DevNull}
	}
	found, err := readCatalog(func(queries ...string) ([][][]string, error) { return a.server.run(ctx, nil, queries...) })
	if err != nil {
		return nil, a.startupError(err)
	}
	if err := a.evaluate(ctx, found); err != nil {
		return nil, err
	}
	return a, nil
}

func newAdoption(binDir, dir string, info patroni.DataDirInfo) (*Adoption, error) {
	owner, err := postgresUser()
	if err != nil {
		return nil, err
	}
	a := &Adoption{Dir: dir, SystemID: info.SystemID, server: singleUser{binDir: binDir, dir: dir, owner: owner}}
	a.server.conf, err = a.server.findConf(info)
	return a, err
}

// evaluate completes the plan from the old server's catalog, or refuses the adoption.
func (a *Adoption) evaluate(ctx context.Context, found catalog) error {
	if len(found[superuserQuery]) == 0 {
		return fmt.Errorf("pgha needs the superuser %[1]s, which is missing or cannot log in: start the old server, "+
			"run CREATE ROLE %[1]s SUPERUSER LOGIN (or ALTER ROLE), stop it, and try again", patroni.Superuser)
	}
	if err := a.checkLocales(ctx, found[localesQuery]); err != nil {
		return err
	}
	var list []fileSetting
	for _, r := range found[settingsQuery] {
		list = append(list, fileSetting{r[0], r[1], r[2], r[3]})
	}
	a.settings = classifySettings(list)
	a.settings.reserveSlots(found[slotsQuery])
	a.networks = parseHBANetworks(found[networksQuery])
	a.logins = parseLogins(found[loginsQuery])
	a.restoreRoles = found[restoreRolesQuery]
	a.addDefaultNotes(found[valuesQuery])
	a.addNotes(found[slotsQuery], found[md5RolesQuery], found[reservedRolesQuery], found[tablespacesQuery])
	a.addLoginNotes(found[authMethodsQuery], found[passwordlessRolesQuery])
	a.addRuleNotes(found)
	if env := Environment(a.Dir); len(env) > 0 {
		a.notes = append(a.notes, fmt.Sprintf("the server's environment is kept (%s): set it on the second data node too, "+
			"as postgres.environment in its %s",
			strings.Join(slices.Sorted(maps.Keys(env)), ", "), config.DefaultPaths().Config()))
	}
	return nil
}

// startupError adds a remedy to PostgreSQL's startup error.
func (a *Adoption) startupError(err error) error {
	remedy := "fix the error, check that the old server starts, stop it, and try again"
	text := err.Error()
	bomFile := findFileWithBOM(text)
	switch {
	case bomFile != "":
		remedy = bomFile + " was saved as UTF-16, or with a byte-order mark: save it as plain UTF-8, and try again"
	case strings.Contains(text, "could not access file"), strings.Contains(text, "could not load library"):
		remedy = "install the package that has this library, and try again"
	case strings.Contains(text, "setlocale"), strings.Contains(text, `parameter "lc_`):
		remedy = "generate this locale (dpkg-reconfigure locales), and try again"
	case strings.Contains(text, `database "postgres" does not exist`):
		remedy = "start the old server, run CREATE DATABASE postgres, stop it, and try again"
	}
	return fmt.Errorf("the database of %s does not start with the settings of %s: %w: %s", a.Dir, a.server.conf, err, remedy)
}

var fileRE = regexp.MustCompile(`file "([^"]+)"`)

// findFileWithBOM returns a file named in message that starts with an invisible byte-order mark, or "".
func findFileWithBOM(message string) string {
	for _, m := range fileRE.FindAllStringSubmatch(message, -1) {
		text, err := fsx.ReadFile(m[1])
		if err != nil {
			continue
		}
		for _, bom := range []string{"\ufeff", "\xff\xfe", "\xfe\xff"} {
			if strings.HasPrefix(string(text), bom) {
				return m[1]
			}
		}
	}
	return ""
}

// checkLocales checks that this host has the locale of every database.
func (a *Adoption) checkLocales(ctx context.Context, rows [][]string) error {
	known := map[string]bool{}
	for _, r := range rows {
		if known[r[0]] {
			continue
		}
		known[r[0]] = true
		_, err := a.server.showParameter(ctx, "lc_monetary", "lc_monetary="+r[0])
		if ctx.Err() != nil {
			return fmt.Errorf("check the locale %q: %w", r[0], context.Cause(ctx))
		}
		if err != nil {
			return fmt.Errorf("the database %q needs the locale %q, which this host lacks: generate it (dpkg-reconfigure locales), "+
				"and try again", r[1], r[0])
		}
	}
	return nil
}

// spareSlots is the headroom above an adopted server's replication slots: each member needs a slot.
const spareSlots = 10

// reserveSlots raises max_replication_slots to fit both the existing slots and the members' slots.
func (s adoptedSettings) reserveSlots(slots [][]string) {
	limit, _ := strconv.Atoi(s.ClusterWide["max_replication_slots"]) // 0 means pgha's default
	if need := len(slots) + spareSlots; len(slots) > 0 && limit < need {
		s.ClusterWide["max_replication_slots"] = strconv.Itoa(need)
	}
}

func (a *Adoption) addNotes(slots, md5, reserved, tablespaces [][]string) {
	add := func(format string, args ...any) { a.notes = append(a.notes, fmt.Sprintf(format, args...)) }
	a.notes = append(a.notes, a.settings.notes()...)
	if len(md5) > 0 {
		a.md5 = true
		add("these roles have a password stored as MD5, which is still accepted: %s; reset each password (pgha user passwd NAME), "+
			"and then pgha config set md5=off", joinFirstColumn(md5))
	}
	if len(reserved) > 0 {
		add("these roles are reserved for pgha; their passwords are removed: %s", joinFirstColumn(reserved))
	}
	if physical := slices.DeleteFunc(slots, func(s []string) bool { return s[1] == "logical" }); len(physical) > 0 {
		add("these physical replication slots stay on this server and retain WAL: %s; "+
			"let a backup tool's slot follow the primary (pgha config set slots+=NAME), "+
			"and drop the slots of old standbys (SELECT pg_drop_replication_slot('NAME'))", joinFirstColumn(physical))
	}
	if len(tablespaces) > 0 {
		add("before pgha join, create the tablespace directories on the second host, empty and owned by %s: %s", patroni.OSUser, joinFirstColumn(tablespaces))
	}
}

// addLoginNotes lists the authentication methods that stop working and the roles without a password. Peer authentication alone is
// not reported, because it is Debian's default.
func (a *Adoption) addLoginNotes(methods, passwordless [][]string) {
	dropped := joinFirstColumn(methods)
	if dropped == "" || dropped == "peer" && len(passwordless) == 0 {
		return
	}
	text := "logins by " + dropped + " and over the socket in /var/run/postgresql stop working: clients need a password"
	if len(passwordless) > 0 {
		text += "; these roles have none, and are locked out until you give them one (pgha user passwd NAME): " + joinFirstColumn(passwordless)
	}
	a.notes = append(a.notes, text)
}

// joinFirstColumn returns the first value of each row, shell-quoted and comma-separated.
func joinFirstColumn(rows [][]string) string {
	var out []string
	for _, r := range rows {
		out = append(out, shellQuote(r[0]))
	}
	return strings.Join(out, ", ")
}

// apply prepares the data directory for Patroni: it creates pgha's roles and moves the settings into the directory. Replaced
// files are backed up.
func (a *Adoption) apply(ctx context.Context) error {
	ctx, cancel := stall.WithLimit(ctx, adoptStallLimit)
	defer cancel()
	if err := a.keepOriginals(); err != nil {
		return err
	}
	changes := append(patroni.RoleSQL(), patroni.MarkGrantsCheckedSQL) // the existing grants are not pgha's
	results, err := a.server.run(ctx, changes, "SELECT ARRAY[d] FROM ("+patroni.RoleDriftSQL()+") AS q (d)")
	if err != nil {
		return fmt.Errorf("create database roles: %w", err)
	}
	if len(results[0]) > 0 {
		return fmt.Errorf("create database roles: %s", joinFirstColumn(results[0]))
	}
	// This order preserves all settings after an interruption: the new postgresql.conf includes the values from postgresql.auto.conf.
	for _, f := range []struct {
		name string
		text []byte
	}{
		{"postgresql.conf", a.settings.renderConf(a.server.conf)},
		{"postgresql.auto.conf", []byte("# Do not edit this file manually!\n# It will be overwritten by the ALTER SYSTEM command.\n")},
	} {
		if err := a.writeFile(f.name, f.text); err != nil {
			return err
		}
	}
	// Patroni would treat this file as the operator's configuration.
	base := filepath.Join(a.Dir, "postgresql.base.conf")
	if err := fsx.Rename(base, base+backupSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("move old settings aside: %w", err)
	}
	return fsx.SyncDir(a.Dir)
}
