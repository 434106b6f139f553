package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
)

// found writes the cluster's record at the founder's first start. It may be
// repeated: a record of the same cluster is left as it is.
func (n *Daemon) found(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	store, err := n.Store()
	if err != nil { // etcd has ended meanwhile
		return err
	}
	if id, err := store.Identity(ctx); err == nil && id.ID == n.State.ClusterID {
		return n.markFounded()
	}
	if n.State.Settings == nil {
		return errors.New("found the cluster: the settings that init wrote are gone from the state file: pgha reset, then init again")
	}
	secrets, err := os.ReadFile(n.Paths.Secrets())
	if err != nil {
		return fmt.Errorf("read secrets: %w", err)
	}
	caKey, err := os.ReadFile(n.Paths.SealedCAKey())
	if err != nil {
		return fmt.Errorf("read CA key: %w", err)
	}
	if err := store.Create(ctx, n.State.Identity(), n.self(), *n.State.Settings, secrets, caKey); err != nil {
		return err
	}
	return n.markFounded()
}

// foundAnew makes this node's etcd of the state that a lost cluster had, at the first start
// after pgha init --restore.
func (n *Daemon) foundAnew(ctx context.Context) error {
	if !n.State.Restored || n.State.Adopted != "" || n.founded.Load() {
		return nil
	}
	if err := n.recovery.FoundAnew(ctx); err != nil {
		return fmt.Errorf("begin the restored cluster: %w", err)
	}
	if err := n.markFounded(); err != nil {
		return err
	}
	return os.Remove(n.Paths.Restored())
}

// markFounded takes away this node's right to begin a cluster.
func (n *Daemon) markFounded() error {
	if n.founded.Load() {
		return nil
	}
	if err := n.ChangeState(func(s *config.State) { s.Founded = true }); err != nil {
		return fmt.Errorf("note that the cluster is founded: %w", err)
	}
	n.founded.Store(true)
	return nil
}

// self is this node's own entry in the roster.
func (n *Daemon) self() cluster.Member {
	return install.SelfMember(n.Config, n.State)
}
