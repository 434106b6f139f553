package databases

import (
	"context"

	"github.com/jackc/pgx/v5"

	"pgha/internal/pg/sqladmin"
)

// arrangeOwnAccess runs [sqladmin.ArrangeOwnAccess]. A concurrent change of a database can make it fail, but also makes rolesJob repeat it.
func (m *Manager) arrangeOwnAccess(ctx context.Context, c *pgx.Conn) {
	m.accessMu.Lock()
	defer m.accessMu.Unlock()
	if err := sqladmin.ArrangeOwnAccess(ctx, c); err != nil {
		m.n.Log.Warn("cannot update the access of pgha's roles to the databases", "err", err)
	}
}

// admitOwnRole lets the probe's or the pooler's role connect to the databases that meet a condition: see [sqladmin.AdmitOwnRoleSQL].
func (m *Manager) admitOwnRole(ctx context.Context, c *pgx.Conn, role, condition string) error {
	m.accessMu.Lock()
	defer m.accessMu.Unlock()
	return sqladmin.ExecListed(ctx, c, sqladmin.AdmitOwnRoleSQL+condition, role)
}
