//go:build integration || full

package upgrade

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// floatingAddress is in the lab's network, but outside its permanent neighbor entries, so that announcements matter.
const floatingAddress = "10.123.0.100"

// openFloatingSession connects through the floating address. The session must survive the upgrade, and the address must then follow
// the primary.
func (u *upgradeSuite) openFloatingSession(t *testing.T) feature {
	t.Helper()
	u.checkFloatingAddress(t, u.awaitNoFault(t).Leader)
	conn, err := pgx.ConnectConfig(timeoutContext(t, waitTimeout), u.appConfig(t, floatingAddress, 5432))
	clustertest.Must(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return feature{
		afterUpgrade: func(t *testing.T) {
			if _, err := conn.Exec(timeoutContext(t, waitTimeout), "INSERT INTO t (id) VALUES ($1)", u.NextID()); err != nil {
				t.Errorf("the session through the floating address has not survived the upgrade: %v", err)
			}
			u.checkFloatingAddress(t, u.awaitNoFault(t).Leader)
		},
		afterSwitchover: u.checkFloatingAddress,
	}
}

// checkFloatingAddress waits until only the primary has the address, and writes through it. The write alone would prove little,
// because the HAProxy of any node leads to the primary.
func (u *upgradeSuite) checkFloatingAddress(t *testing.T, primary string) {
	t.Helper()
	ctx := timeoutContext(t, waitTimeout)
	clustertest.Must(t, testbed.Until(ctx, "the floating address on "+primary+" alone", func() error {
		for _, host := range []string{"n1", "n2", remoteNode} {
			out, err := u.Host(host).Run(ctx, "ip", "-o", "address")
			if err != nil {
				return err
			}
			if strings.Contains(out, floatingAddress+"/") != (host == primary) {
				return errors.New(host + " has " + out)
			}
		}
		return nil
	}))
	u.writeRow(t, floatingAddress)
}
