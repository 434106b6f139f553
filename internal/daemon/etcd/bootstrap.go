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
	store, err := l.Store()
	if err != nil { // etcd has stopped meanwhile
		return err
	}
	if id, err := store.Identity(ctx); err == nil && id.ID == l.State.ClusterID {
		return l.MarkBootstrapped()
	}
	if l.State.Settings == nil {
		return errors.New("bootstrap the cluster: the settings that init wrote are missing from the state file: pgha reset, " +
			"then init again")
	}
	secrets, err := os.ReadFile(l.Paths.Secrets())
	if err != nil {
		return fmt.Errorf("read secrets: %w", err)
	}
	caKey, err := os.ReadFile(l.Paths.SealedCAKey())
	if err != nil {
		return fmt.Errorf("read CA key: %w", err)
	}
	if err := store.Create(ctx, l.State.Identity(), install.SelfMember(l.Config, l.State), *l.State.Settings, secrets, caKey); err != nil {
		return err
	}
	return l.MarkBootstrapped()
}

// bootstrapFromRestore creates this node's etcd data from a lost cluster's state, on the first start after pgha init --restore.
func (l *Local) bootstrapFromRestore(ctx context.Context) error {
	if !l.State.Restored || l.State.Adopted != "" || l.bootstrapped.Load() {
		return nil
	}
	if err := l.deps.BootstrapFromBundle(ctx); err != nil {
		return fmt.Errorf("bootstrap the restored cluster: %w", err)
	}
	if err := l.MarkBootstrapped(); err != nil {
		return err
	}
	return os.Remove(l.Paths.Restored())
}

// MarkBootstrapped prevents this node from bootstrapping a cluster again.
func (l *Local) MarkBootstrapped() error {
	if l.bootstrapped.Load() {
		return nil
	}
	if err := l.UpdateState(func(s *config.State) { s.Bootstrapped = true }); err != nil {
		return fmt.Errorf("record the cluster's bootstrap: %w", err)
	}
	l.bootstrapped.Store(true)
	return nil
}
