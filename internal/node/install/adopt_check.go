package install

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/pg/patroni"
)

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
func (a *Adoption) checkLocales(ctx context.Context, locales []databaseLocale) error {
	known := map[string]bool{}
	for _, l := range locales {
		if known[l.locale] {
			continue
		}
		known[l.locale] = true
		_, err := a.server.showParameter(ctx, "lc_monetary", "lc_monetary="+l.locale)
		if ctx.Err() != nil {
			return fmt.Errorf("check the locale %q: %w", l.locale, context.Cause(ctx))
		}
		if err != nil {
			return fmt.Errorf("the database %q needs the locale %q, which this host lacks: generate it (dpkg-reconfigure locales), "+
				"and try again", l.database, l.locale)
		}
	}
	return nil
}
