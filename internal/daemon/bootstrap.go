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

// bootstrapCluster writes the cluster record on the bootstrap node's first start. It is idempotent: an existing record of the
// same cluster is left unchanged.
func (n *Daemon) bootstrapCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	store, err := n.Store()
	if err != nil { // etcd has stopped meanwhile
		return err
	}
	if id, err := store.Identity(ctx); err == nil && id.ID == n.State.ClusterID {
		return n.markBootstrapped()
	}
	if n.State.Settings == nil {
		return errors.New("bootstrap the cluster: the settings that init wrote are missing from the state file: pgha reset, " +
			"then init again")
	}
	secrets, err := os.ReadFile(n.Paths.Secrets())
	if err != nil {
		return fmt.Errorf("read secrets: %w", err)
	}
	caKey, err := os.ReadFile(n.Paths.SealedCAKey())
	if err != nil {
		return fmt.Errorf("read CA key: %w", err)
	}
	if err := store.Create(ctx, n.State.Identity(), n.selfMember(), *n.State.Settings, secrets, caKey); err != nil {
		return err
	}
	return n.markBootstrapped()
}

// bootstrapFromRestore creates this node's etcd data from a lost cluster's state, on the first start after pgha init --restore.
func (n *Daemon) bootstrapFromRestore(ctx context.Context) error {
	if !n.State.Restored || n.State.Adopted != "" || n.bootstrapped.Load() {
		return nil
	}
	if err := n.recovery.BootstrapFromBundle(ctx); err != nil {
		return fmt.Errorf("bootstrap the restored cluster: %w", err)
	}
	if err := n.markBootstrapped(); err != nil {
		return err
	}
	return os.Remove(n.Paths.Restored())
}

// markBootstrapped prevents this node from bootstrapping a cluster again.
func (n *Daemon) markBootstrapped() error {
	if n.bootstrapped.Load() {
		return nil
	}
	if err := n.UpdateState(func(s *config.State) { s.Bootstrapped = true }); err != nil {
		return fmt.Errorf("record the cluster's bootstrap: %w", err)
	}
	n.bootstrapped.Store(true)
	return nil
}

// selfMember returns this node's entry for the member list.
func (n *Daemon) selfMember() cluster.Member {
	return install.SelfMember(n.Config, n.State)
}
