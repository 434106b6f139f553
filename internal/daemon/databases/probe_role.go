package databases

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/sqladmin"
)

// probedDatabase selects the databases that clients can use. In one with a connection limit, the probe could take a client's place.
const probedDatabase = pgsession.Connectable + " AND NOT datistemplate AND datconnlimit = -1"

// probeRoleSQL returns the statements that the role $1 still needs, with the password verifier $2. Its settings keep the probes out
// of the log and the statistics, and override a database's default role.
const probeRoleSQL = `WITH r AS (SELECT * FROM (SELECT) one LEFT JOIN pg_authid ON rolname = $1::text)
SELECT format(sql, $1, $2::text) FROM r, unnest(ARRAY[
	CASE WHEN oid IS NULL THEN 'CREATE ROLE %I' END,
	'ALTER ROLE %I LOGIN NOSUPERUSER NOCREATEDB NOCREATEROLE NOREPLICATION NOBYPASSRLS CONNECTION LIMIT -1 PASSWORD %L',
	CASE WHEN rolvaliduntil IS NOT NULL THEN 'ALTER ROLE %I VALID UNTIL ''infinity''' END,
	'ALTER ROLE %I SET role = none', 'ALTER ROLE %I SET log_statement = none', 'ALTER ROLE %I SET log_min_duration_statement = -1',
	'ALTER ROLE %I SET pg_stat_statements.track = none']) sql
WHERE sql IS NOT NULL AND (rolcanlogin AND rolpassword = $2 AND rolconnlimit = -1 AND coalesce(rolvaliduntil, 'infinity') = 'infinity'
	AND NOT (rolsuper OR rolcreatedb OR rolcreaterole OR rolreplication OR rolbypassrls)) IS NOT TRUE`

const closedToProbe = probedDatabase + " AND NOT has_database_privilege($1::name, d.oid, 'CONNECT')"

// admitProbe creates or repairs the role of loginProbeJob on the primary, and lets it connect to the databases.
func (m *Manager) admitProbe(ctx context.Context, c *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	password, err := m.n.EncryptionKey.ProbePassword()
	if err != nil {
		return err
	}
	verifier, err := sqladmin.StableVerifier(password)
	if err != nil {
		return err
	}
	if _, err := c.Exec(ctx, "SET synchronous_commit = local"); err != nil { // do not wait for an unreachable standby
		return err
	}
	if err := sqladmin.ExecListed(ctx, c, probeRoleSQL, patroni.ProbeUser, verifier); err != nil {
		return fmt.Errorf("create the role %s: %w", patroni.ProbeUser, err)
	}
	m.arrangeOwnAccess(ctx, c)
	// A database may be dropped or changed meanwhile. The probe skips it until the next pass has granted the privilege.
	if err := m.admitOwnRole(ctx, c, patroni.ProbeUser, closedToProbe); err != nil {
		m.n.Log.Debug("cannot let the login probe into all databases", "err", err)
	}
	return nil
}
