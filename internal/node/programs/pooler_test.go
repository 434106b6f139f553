package programs

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbouncer"
)

// An installation that has failed is no problem any more once PgBouncer is there, or not asked for.
func TestPoolerInstalledByHand(t *testing.T) {
	for _, mode := range []string{"", string(pgbouncer.Session)} {
		if _, err := poolerInstalled(); mode != "" && err != nil {
			continue // it would be installed
		}
		ps := bare(t)
		ps.n.Problem(api.CodePoolerInstall, errors.New("no network"))
		_ = ps.ReconcilePooler(t.Context(), node.World{Settings: cluster.Settings{Pooler: mode}}) // it has no certificate
		if why := ps.n.Problems()[api.CodePoolerInstall.Label()]; why != "" {
			t.Errorf("with the pooler %q: %s", mode, why)
		}
	}
}

func TestCrowded(t *testing.T) {
	q := pgbouncer.Queue{Database: "app", User: "o'neill", Waiting: 3, Longest: time.Minute, Busy: poolSize}
	want := `usename = 'o''neill' AND datname = 'app'"`
	if err := crowded(pgbouncer.Transaction, []pgbouncer.Queue{q}); err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want it to end with %s", err, want)
	}
	short, other := q, q
	short.Longest, other.Busy = time.Second, 1 // whoever waits for the primary is another matter
	if err := crowded(pgbouncer.Transaction, []pgbouncer.Queue{short, other}); err != nil {
		t.Error(err)
	}
	// With a session for each client, PostgreSQL is the limit, whatever their number.
	if err := crowded(pgbouncer.Session, []pgbouncer.Queue{other}); err == nil || !strings.HasSuffix(err.Error(), "max_connections=N") {
		t.Errorf("got %v, want it to name max_connections", err)
	}
	other.Busy = 0
	if err := crowded(pgbouncer.Session, []pgbouncer.Queue{short, other}); err != nil {
		t.Error(err)
	}
}
