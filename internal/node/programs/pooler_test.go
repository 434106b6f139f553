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

// The problem of a failed installation is cleared once PgBouncer is installed or disabled.
func TestPoolerInstallProblemClears(t *testing.T) {
	for _, mode := range []string{"", string(pgbouncer.Session)} {
		if _, err := lookupPoolerUser(); mode != "" && err != nil {
			continue // this case would install PgBouncer
		}
		ps := newTestManager(t)
		ps.n.Problem(api.CodePoolerInstall, errors.New("no network"))
		_ = ps.ReconcilePooler(t.Context(), node.World{Settings: cluster.Settings{Pooler: mode}}) // fails for lack of a certificate
		if problem := ps.n.Problems()[api.CodePoolerInstall.Label()]; problem != "" {
			t.Errorf("with the pooler %q: %s", mode, problem)
		}
	}
}

func TestCheckPoolExhaustion(t *testing.T) {
	q := pgbouncer.Queue{Database: "app", User: "o'neill", Waiting: 3, Longest: time.Minute, Busy: 20}
	want := `usename = 'o''neill' AND datname = 'app'"`
	if err := checkPoolExhaustion(pgbouncer.Transaction, 20, []pgbouncer.Queue{q}); err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want it to end with %s", err, want)
	}
	short, other := q, q
	short.Longest, other.Busy = time.Second, 1 // waiting for a primary is not exhaustion
	if err := checkPoolExhaustion(pgbouncer.Transaction, 20, []pgbouncer.Queue{short, other}); err != nil {
		t.Error(err)
	}
	// In session mode, PostgreSQL is the limit regardless of the number of busy connections.
	if err := checkPoolExhaustion(pgbouncer.Session, 20, []pgbouncer.Queue{other}); err == nil ||
		!strings.HasSuffix(err.Error(), "max_connections=N") {
		t.Errorf("got %v, want it to name max_connections", err)
	}
	other.Busy = 0
	if err := checkPoolExhaustion(pgbouncer.Session, 20, []pgbouncer.Queue{short, other}); err != nil {
		t.Error(err)
	}
}
