package ldap

import (
	"context"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/gate/kernel"
)

// stallTimeout is the limit that libraryConf sets for the other steps of a login.
const stallTimeout = 3 * time.Second

// resetStalled resets PostgreSQL's connections to a directory that has gone silent. libldap 2.5 ignores its timeouts in the TLS
// handshake, where the backend would keep its connection slot and a processor forever, and block a shutdown.
func (m *manager) resetStalled(ctx context.Context) error {
	isStalled := func(s kernel.Session) bool { return s.UID == m.owner.UID && s.SinceLastAck > stallTimeout }
	for poll.Sleep(ctx, time.Second) {
		ports := []kernel.PortFilter{{Remote: uint16(m.port.Load())}}
		if ports[0].Remote == 0 {
			continue
		}
		if n, err := m.kernel.KillMatching(ctx, ports, isStalled); n > 0 || err != nil {
			m.n.Log.Warn("resetting logins that wait for the LDAP directory", "count", n, "err", err)
		}
	}
	return nil
}
