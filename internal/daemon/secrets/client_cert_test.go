package secrets

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbouncer"
)

func TestCheckClientCert(t *testing.T) {
	check := func(user string, days int, want bool) {
		t.Helper()
		if err := checkClientCert(api.ClientCertRequest{User: user, Days: days},
			[]cluster.Member{{Name: "witness"}}); (err == nil) != want {
			t.Errorf("user %q for %d days: error %v, want accepted = %t", user, days, err, want)
		}
	}
	for days, want := range map[int]bool{-1: false, 0: false, 1: true, 3650: true, 3651: false} {
		check(`Zoë's "app"`, days, want)
	}
	for _, user := range []string{"", strings.Repeat("a", 64), "patroni\x00x", "a\nb", "PGHA-Admin", "witness"} {
		check(user, 1, false)
	}
	// A new line in pg_ident.conf must reserve its common name and its role.
	for _, line := range patroni.PGIdent(patroni.Config{PoolerUser: pgbouncer.AuthUser, PoolerCN: cluster.PoolerCN}) {
		fields := strings.Fields(line)
		if fields[0] != "pgha_local" {
			check(fields[1], 1, false)
		}
		check(fields[2], 1, false)
	}
}
