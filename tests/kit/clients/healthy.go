package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	packetLoss = 3500 * time.Millisecond
	// The losses together last as long as the wait for the lock. Their period is no multiple of a keepalive's, so each meets other probes.
	losses, lossPeriod = 3, 10300 * time.Millisecond
	// burstFactor is the number of simultaneous requests for each connection of a pool.
	burstFactor = 20
)

// insert returns a request that stores the process's row with a number, after a function has returned.
func (p *process) insert(name string, number int, function string) request {
	const format = "INSERT INTO client_writes (process, number) SELECT %d, %d FROM %s"
	return request{name, "execute", fmt.Sprintf(format, p.id, number, function)}
}

// RunHealthy gives each application the work that must succeed on a healthy cluster: a statement of 60 s, a wait of 30 s for a lock, a
// paused cursor and an idle session, all through losses of packets; and then a burst, if the driver has a pool. The batch jobs wait for
// the same lock. holder is a session in the applications' database, which takes that lock.
func (m *Matrix) RunHealthy(ctx context.Context, holder *pgx.Conn) error {
	ctx, cancel := context.WithCancel(ctx) // ends the processes
	defer cancel()
	if _, err := holder.Exec(ctx, "BEGIN; SELECT pg_advisory_xact_lock(1)"); err != nil {
		return fmt.Errorf("take the lock: %w", err)
	}
	all, err := m.beginLongWork(ctx)
	if err != nil {
		return err
	}
	loads, controls, err := m.beginLoads(ctx)
	if err != nil {
		return err
	}
	if err := m.losePackets(ctx); err != nil {
		return err
	}
	if err := awaitAnswers(ctx, controls...); err != nil {
		return fmt.Errorf("TCP_USER_TIMEOUT does not end a blocked send: %w", err)
	}
	if _, err := holder.Exec(ctx, "COMMIT"); err != nil {
		return fmt.Errorf("release the lock: %w", err)
	}
	for _, p := range all {
		if err := os.WriteFile(filepath.Join(p.dir, "resume"), nil, 0o600); err != nil {
			return fmt.Errorf("end the pause: %w", err)
		}
	}
	if err := awaitAnswers(ctx, slices.Concat(all, loads)...); err != nil {
		return err
	}
	if err := runBursts(ctx, all); err != nil {
		return err
	}
	return errors.Join(failures(slices.Concat(all, loads)), m.checkWrites(ctx, all), m.checkLoads(ctx))
}

// beginLongWork starts one application after the other, because they share the server's CPUs and would delay each other's logins.
func (m *Matrix) beginLongWork(ctx context.Context) (all []*process, err error) {
	for _, a := range m.applications {
		p, err := m.serve(ctx, a)
		if err != nil {
			return nil, err
		}
		err = p.begin(ctx,
			p.insert("long-statement", 1, "pg_sleep(60)"),
			p.insert("lock-wait", 2, "pg_advisory_xact_lock_shared(1)"),
			request{"paused-cursor", "cursor", "SELECT generate_series(1, 1000)"},
			request{"idle-session", "idle", "SELECT 1"})
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// losePackets drops all packets from the database several times. The kernel ends each loss, so a busy machine cannot prolong it.
func (m *Matrix) losePackets(ctx context.Context) error {
	const rules = `set ports { type inet_service; flags timeout; elements = { 5432 timeout %dms }; }
chain input { type filter hook input priority 0; tcp sport @ports drop; }`
	for range losses {
		if err := replaceTable(ctx, m.lab, "client_loss", fmt.Sprintf(rules, packetLoss.Milliseconds())); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(lossPeriod):
		}
	}
	return replaceTable(ctx, m.lab, "client_loss", "")
}

// runBursts fills a sixth of the pools at a time, to stay within max_connections, and then stops their processes.
func runBursts(ctx context.Context, all []*process) error {
	withPool := slices.DeleteFunc(slices.Clone(all), func(p *process) bool { return poolSizes[p.client] == 0 })
	for group := range slices.Chunk(withPool, (len(withPool)+5)/6) {
		for _, p := range group {
			var burst []request
			for i := range burstFactor * poolSizes[p.client] {
				burst = append(burst, request{fmt.Sprint("burst-", i), "execute", "SELECT 1 FROM pg_sleep(0.2)"})
			}
			if err := p.send(burst...); err != nil {
				return err
			}
		}
		if err := awaitAnswers(ctx, group...); err != nil {
			return err
		}
		for _, p := range group {
			p.stop()
		}
	}
	return nil
}

func failures(all []*process) error {
	var errs []error
	for _, p := range all {
		if n := p.count(failed); n > 0 {
			errs = append(errs, fmt.Errorf("%d requests of %s have failed:\n%s", n, p, p.lastOutput()))
		}
	}
	return errors.Join(errs...)
}

// checkWrites fails unless the database has each process's two rows exactly once.
func (m *Matrix) checkWrites(ctx context.Context, all []*process) error {
	rows, err := m.sql(ctx, "SELECT process, array_agg(number ORDER BY number) FROM client_writes GROUP BY process")
	if err != nil {
		return err
	}
	for _, p := range all {
		if want := fmt.Sprintf("%d|{1,2}", p.id); !slices.Contains(strings.Fields(rows), want) {
			return fmt.Errorf("the rows of %s are not %s: %s", p, want, strings.Fields(rows))
		}
	}
	return nil
}
