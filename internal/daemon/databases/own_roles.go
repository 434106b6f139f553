package databases

import (
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbouncer"
)

// OwnRoles lists the database roles with which pgha and its programs log in. The pooler's role exists only while the pooler is on.
func OwnRoles() []string {
	return []string{
		patroni.Superuser, patroni.ReplicationUser, patroni.RewindUser, patroni.MonitorUser, patroni.ProbeUser, pgbouncer.AuthUser,
	}
}
