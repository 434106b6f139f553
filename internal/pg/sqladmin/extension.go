package sqladmin

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// AllowAlterJobSQL lets the database's owner call cron.alter_job. That function runs as the superuser and finds its operators in
// the caller's search path, so the grant is safe only with a fixed path. A dump loses the path and must lose the grant too: pg_dump
// omits the privileges that a function had when it joined its extension.
const AllowAlterJobSQL = `ALTER EXTENSION pg_cron DROP FUNCTION cron.alter_job;
	ALTER FUNCTION cron.alter_job SET search_path = pg_catalog, pg_temp; GRANT EXECUTE ON FUNCTION cron.alter_job TO pg_database_owner;
	ALTER EXTENSION pg_cron ADD FUNCTION cron.alter_job`

// shareExtensionSQL grants the tables, sequences and schemas of the extension $1. A schema that a user owns is left to that user.
const shareExtensionSQL = withSharing + `, part AS (SELECT objid, extnamespace FROM pg_extension e
	JOIN pg_depend ON (refclassid, refobjid, deptype) = (e.tableoid, e.oid, 'e') WHERE extname = $1)
SELECT format('GRANT %s ON %s %s TO %s', string_agg(privilege, ', '), kind, name, grantee::regrole)
FROM owner_may JOIN object USING (kind, oid, name) JOIN promised USING (kind, privilege) JOIN created USING (grantee)
WHERE oid IN (SELECT objid FROM part UNION SELECT extnamespace FROM part) AND privilege <> 'CREATE'
	AND owner IN (SELECT oid FROM pg_roles WHERE rolsuper) GROUP BY kind, name, grantee`

// ShareExtension gives the existing users of a database the access to an extension that [CreateUser] would give them now.
// conn has an open transaction.
func ShareExtension(ctx context.Context, conn *pgx.Conn, name string) error {
	return ExecListed(ctx, conn, shareExtensionSQL, name)
}
