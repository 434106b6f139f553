package databases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// restartTimeout bounds a restart of PostgreSQL, the recovery of what it had
// not yet written included.
const restartTimeout = 30 * time.Minute

// Restart has this node's Patroni restart PostgreSQL, and waits for it. It goes on when
// whoever asked has gone.
func (d *Databases) Restart(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), restartTimeout)
	defer cancel()
	err := d.n.PatroniAt(d.n.World(), d.n.Config.Address, d.n.Config.Ports.Patroni).Restart(ctx, false)
	var status *patroni.StatusError
	if errors.As(err, &status) {
		err = cluster.Refusal(cluster.CodeUnavailable, "Patroni says %q: see pgha logs postgres on %s", status.Message, d.n.Config.Name)
		if why := d.StartFailure(); why != "" && strings.Contains(status.Message, "restart failed") {
			err = cluster.Refusal(cluster.CodeUnavailable, "PostgreSQL does not start: %s", why)
		}
	}
	return err
}

// Checkpoint writes one in this node's PostgreSQL.
func (d *Databases) Checkpoint(ctx context.Context) error {
	c, err := d.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	if _, err := c.Exec(ctx, "CHECKPOINT"); err != nil {
		return fmt.Errorf("write a checkpoint: %w", err)
	}
	return nil
}
