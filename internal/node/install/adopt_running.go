package install

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"syscall"

	"pgha/internal/base/pgsession"
	"pgha/internal/base/run"
	"pgha/internal/base/stall"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

// PreviewAdoption returns the notes of [PlanAdoption] for a server that is still running, and names the open sessions that could not
// log in again. It only reads catalogs. If the server refuses the login, the notes say that they are incomplete.
func PreviewAdoption(ctx context.Context, binDir, dir string, to Destination) ([]string, error) {
	ctx, cancel := stall.WithLimit(ctx, adoptStallLimit)
	defer cancel()
	info, err := PrecheckAdoptable(dir)
	if err != nil {
		return nil, err
	}
	a, err := newAdoption(binDir, dir, info)
	if err != nil {
		return nil, err
	}
	var found catalog
	err = a.queryRunning(ctx, info.Major, to.Node.Address, found.queries())
	if ctx.Err() != nil { // a password would not help
		return nil, fmt.Errorf("read the running server's catalogs: %w", context.Cause(ctx))
	}
	if err != nil {
		return append(to.Notes(dir), fmt.Sprintf("this list is incomplete, because pgha cannot read the running server's roles, sessions "+
			"and settings (%v): repeat the dry run with the password of %s in the variable PGPASSWORD", err, patroni.Superuser)), nil
	}
	if err := a.evaluate(ctx, found); err != nil {
		return nil, err
	}
	return a.Notes(to), nil
}

// queryRunning runs queries through the first of the server's addresses that admits the superuser. It uses psql, because peer
// authentication needs a process of the server's own user.
func (a *Adoption) queryRunning(ctx context.Context, major int, node netip.Addr, queries []query) error {
	pidFile, err := postgres.ReadDataFile(a.Dir, "postmaster.pid")
	if err != nil {
		return err
	}
	hosts, port := listenAddresses(a.Dir, string(pidFile), node)
	env := append([]string{"PGAPPNAME=pgha", "PGCONNECT_TIMEOUT=30", "PGCLIENTENCODING=SQL_ASCII",
		"PGOPTIONS=" + pgsession.SuperuserOptions(major), "PGPASSWORD=" + run.UserVariable("PGPASSWORD")}, supervisor.PlainEnv...)
	user := &syscall.Credential{Uid: a.server.owner.UID, Gid: a.server.owner.GID, Groups: a.server.owner.Groups}
	script := pgsession.Script() + "SET default_transaction_read_only = on;\n" + strings.Join(copyStatements(queries), ";\n")
	failure := errors.New("it does not listen yet")
	for _, host := range hosts {
		cmd := run.Isolated(ctx, user, env, filepath.Join(a.server.binDir, "psql"),
			"-Xqw", "-v", "ON_ERROR_STOP=1", "-h", host, "-p", port, "-U", patroni.Superuser, "-d", "postgres")
		var stderr bytes.Buffer
		cmd.Stdin, cmd.Stderr = strings.NewReader(script), &stderr
		out, err := cmd.Output()
		if err == nil {
			return scanResults(string(out), queries)
		}
		failure = fmt.Errorf("%w: %s", err, strings.Join(strings.Fields(stderr.String()), " "))
	}
	return failure
}

// listenAddresses returns the socket directory and the addresses that a postmaster.pid names. pg_hba.conf may admit only one of them.
func listenAddresses(dir, pidFile string, node netip.Addr) (hosts []string, port string) {
	const portLine, socketLine, addressLine = 3, 4, 5
	lines := strings.Split(pidFile, "\n")
	if len(lines) <= addressLine {
		return nil, ""
	}
	switch socket := lines[socketLine]; {
	case filepath.IsAbs(socket), strings.HasPrefix(socket, "@"):
		hosts = append(hosts, socket)
	case socket != "":
		hosts = append(hosts, filepath.Join(dir, socket))
	}
	switch address := lines[addressLine]; address {
	case "":
	case "*", "0.0.0.0", "::":
		hosts = append(hosts, "localhost", node.String())
	default:
		hosts = append(hosts, address)
	}
	return hosts, lines[portLine]
}
