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
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/stall"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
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
