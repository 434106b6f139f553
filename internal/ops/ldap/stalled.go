package ldap

import (
	"context"
	"time"

	"pgha/internal/base/schedule"
	"pgha/internal/gate/kernel"
)

// stallTimeout is the limit that libraryConf sets for the other steps of a login.
const stallTimeout = 3 * time.Second

func (m *manager) stalledJob() schedule.Job {
	hasServers := func() bool { return m.port.Load() != 0 }
	return schedule.Job{Name: "reset stalled LDAP logins", While: hasServers, Every: time.Second, Run: m.resetStalled}
}

// resetStalled resets PostgreSQL's connections to a directory that has gone silent. libldap 2.5 ignores its timeouts in the TLS
// handshake, where the backend would keep its connection slot and a processor forever, and block a shutdown.
func (m *manager) resetStalled(ctx context.Context) error {
	isStalled := func(s kernel.Session) bool { return s.UID == m.owner.UID && s.SinceLastAck > stallTimeout }
	ports := []kernel.PortFilter{{Remote: uint16(m.port.Load())}}
	if n, err := m.kernel.KillMatching(ctx, ports, isStalled); n > 0 || err != nil {
		m.n.Log.Warn("resetting logins that wait for the LDAP directory", "count", n, "err", err)
	}
	return nil
}
