//go:build integration || full

package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// enableAudit records a statement with the release. The upgraded cluster must show that record, and add new ones.
func (u *upgradeSuite) enableAudit(t *testing.T, stored credentials) feature {
	t.Helper()
	const before, after = "CREATE TABLE before_upgrade ()", "CREATE TABLE after_upgrade ()"
	u.MustRun(t, "n1", "config", "set", "--yes", "audit=on")
	u.runAsOwner(t, stored, before)
	u.awaitAuditRecord(t, before)
	return feature{
		afterUpgrade: func(t *testing.T) {
			u.runAsOwner(t, stored, after)
			u.awaitAuditRecord(t, before)
			u.awaitAuditRecord(t, after)
		},
	}
}

func (u *upgradeSuite) awaitAuditRecord(t *testing.T, statement string) {
	t.Helper()
	ctx := timeoutContext(t, waitTimeout)
	clustertest.Must(t, testbed.Until(ctx, "the audit record of "+statement, func() error {
		out, err := u.Pgha(ctx, "n1", "logs", "audit", "--since", "2h")
		if err == nil && !strings.Contains(out, `"clerk"@"shop" `+statement) {
			return fmt.Errorf("none of %d records has it", strings.Count(out, "\n"))
		}
		return err
	}))
}
