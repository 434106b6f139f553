//go:build integration || full

package upgrade

import (
	"context"
	"fmt"
	"net"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// openBypassedSession connects past HAProxy. The session must survive the upgrade, and each later primary must offer the bypass.
func (u *upgradeSuite) openBypassedSession(t *testing.T) feature {
	t.Helper()
	primary := u.AwaitHealthy(t).Leader
	conn := u.awaitBypass(t, primary)
	return feature{
		afterUpgrade: func(t *testing.T) {
			if _, err := conn.Exec(timeoutContext(t, waitTimeout), "INSERT INTO t (id) VALUES ($1)", u.NextID()); err != nil {
				t.Errorf("the bypassed session has not survived the upgrade: %v", err)
			}
			u.awaitBypass(t, primary)
		},
		afterSwitchover: func(t *testing.T, primary string) { u.awaitBypass(t, primary) },
	}
}

// awaitBypass returns a new session in which PostgreSQL sees the client's own address, and not that of an HAProxy.
func (u *upgradeSuite) awaitBypass(t *testing.T, primary string) (conn *pgx.Conn) {
	t.Helper()
	ctx := timeoutContext(t, waitTimeout)
	clustertest.Must(t, testbed.Until(ctx, "a bypassed session on "+primary, func() (err error) {
		if conn, err = pgx.ConnectConfig(ctx, u.appConfig(t, u.Addr(primary), 5432)); err != nil {
			return err
		}
		if err = checkClientAddress(ctx, conn); err != nil {
			_ = conn.Close(ctx)
		}
		return err
	}))
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func checkClientAddress(ctx context.Context, conn *pgx.Conn) error {
	own, _, err := net.SplitHostPort(conn.PgConn().Conn().LocalAddr().String())
	if err != nil {
		return err
	}
	var seen string
	if err := conn.QueryRow(ctx, "SELECT host(inet_client_addr())").Scan(&seen); err != nil {
		return err
	}
	if seen != own {
		return fmt.Errorf("PostgreSQL sees the client %s as %s", own, seen)
	}
	return nil
}
