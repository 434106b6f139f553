package etcd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"pgha/internal/model/config"
	"pgha/internal/node/install"
)

// Bootstrap writes the cluster record on the bootstrap node's first start. It is idempotent: an existing record of the
// same cluster is left unchanged.
func (l *Local) Bootstrap(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	store, err := l.n.Store()
	if err != nil { // etcd has stopped meanwhile
		return err
	}
	if id, err := store.Identity(ctx); err == nil && id.ID == l.n.State.ClusterID {
		return l.MarkBootstrapped()
	}
	if l.n.State.Settings == nil {
		return errors.New("bootstrap the cluster: the settings that init wrote are missing from the state file: pgha reset, " +
			"then init again")
	}
	secrets, err := os.ReadFile(l.n.Paths.Secrets())
	if err != nil {
		return fmt.Errorf("read secrets: %w", err)
	}
	caKey, err := os.ReadFile(l.n.Paths.SealedCAKey())
	if err != nil {
		return fmt.Errorf("read CA key: %w", err)
	}
	self := install.SelfMember(l.n.Config, l.n.State)
	if err := store.Create(ctx, l.n.State.Identity(), self, *l.n.State.Settings, secrets, caKey); err != nil {
		return err
	}
	return l.MarkBootstrapped()
}

// bootstrapFromRestore creates this node's etcd data from a lost cluster's state, on the first start after pgha init --restore.
func (l *Local) bootstrapFromRestore(ctx context.Context) error {
	if !l.n.State.Restored || l.n.State.Adopted != "" || l.bootstrapped.Load() {
		return nil
	}
	if err := l.deps.Recovery.BootstrapFromBundle(ctx); err != nil {
		return fmt.Errorf("bootstrap the restored cluster: %w", err)
	}
	if err := l.MarkBootstrapped(); err != nil {
		return err
	}
	return os.Remove(l.n.Paths.Restored())
}

// MarkBootstrapped prevents this node from bootstrapping a cluster again.
func (l *Local) MarkBootstrapped() error {
	if l.bootstrapped.Load() {
		return nil
	}
	if err := l.n.UpdateState(func(s *config.State) { s.Bootstrapped = true }); err != nil {
		return fmt.Errorf("record the cluster's bootstrap: %w", err)
	}
	l.bootstrapped.Store(true)
	return nil
}
