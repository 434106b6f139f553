package sqladmin

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// AccessRole holds the privilege CONNECT for the roles of the login probe and the pooler. pg_dump -C writes a database's privileges,
// and only a predefined role exists on every server that restores them. This one gives no access to data, and is rarely granted.
const AccessRole = "pg_checkpoint"

// withOwnRoles defines own, the roles that use [AccessRole], and access, which is free unless a grant to it would admit a user.
// access is empty before PostgreSQL 15.
const withOwnRoles = `WITH own AS (SELECT oid, rolname, pg_has_role(oid, to_regrole('` + AccessRole + `'), 'USAGE') AS is_member
	FROM pg_roles WHERE rolname IN ('pgha_probe', 'pgha_pooler')),
access AS (SELECT oid, rolname, NOT EXISTS (SELECT FROM pg_auth_members JOIN pg_roles m ON m.oid = member
		WHERE roleid = a.oid AND NOT m.rolsuper AND member NOT IN (SELECT oid FROM own)) AS free
	FROM pg_roles a WHERE rolname = '` + AccessRole + `'),
admitted AS (SELECT datname, grantee FROM pg_database, aclexplode(datacl) WHERE privilege_type = 'CONNECT' AND NOT ` + pgsession.Invalid + `) `

const (
	joinAccessRoleSQL = withOwnRoles + `SELECT format('GRANT %I TO %I', access.rolname, own.rolname) FROM access, own WHERE free AND NOT is_member`
	moveGrantsSQL     = withOwnRoles + `SELECT format('GRANT CONNECT ON DATABASE %1$I TO %2$I; REVOKE CONNECT ON DATABASE %1$I FROM %3$I',
		datname, CASE WHEN free THEN access.rolname ELSE own.rolname END, pg_get_userbyid(grantee))
	FROM access, own, admitted WHERE (is_member OR NOT free) AND grantee = CASE WHEN free THEN own.oid ELSE access.oid END`
	leaveAccessRoleSQL = withOwnRoles + `SELECT format('REVOKE %I FROM %I', access.rolname, own.rolname) FROM access, own WHERE is_member AND NOT free`
)

// ArrangeOwnAccess moves the privilege CONNECT of pgha's roles to [AccessRole], or back if that role has other members. The roles can
// connect throughout. A restored dump can bring back a grant to [AccessRole] long after they have left it.
func ArrangeOwnAccess(ctx context.Context, conn *pgx.Conn) error {
	for _, query := range []string{joinAccessRoleSQL, moveGrantsSQL, leaveAccessRoleSQL} {
		if err := ExecListed(ctx, conn, query); err != nil {
			return fmt.Errorf("move the privilege CONNECT between pgha's roles and %s: %w", AccessRole, err)
		}
	}
	return nil
}

// AdmitOwnRoleSQL lists the statements that let the role $1, if it exists, connect to databases, whatever PUBLIC may do.
// The caller appends a condition on pg_database d.
const AdmitOwnRoleSQL = withOwnRoles + `SELECT format('GRANT CONNECT ON DATABASE %I TO %I', datname, pg_get_userbyid(holder))
FROM pg_database d, (SELECT coalesce(access.oid, own.oid) FROM own LEFT JOIN access ON free AND is_member WHERE own.rolname = $1) h(holder)
WHERE (datname, holder) NOT IN (TABLE admitted) AND `
