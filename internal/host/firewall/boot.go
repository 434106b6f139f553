package firewall

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// CompileBoot returns the ruleset in force from boot until the daemon is up. It blocks pgha's ports for all sources and, in
// ModeHost, all other ports except SSH and ports that Extra opens. It fails when Compile would.
func CompileBoot(p Policy) (Ruleset, error) {
	if err := p.Validate(); err != nil {
		return Ruleset{}, err
	}
	return compile(p, true), nil
}

// ApplyBoot writes the CompileBoot ruleset and reports whether it did. An existing table is kept, because it comes from a daemon
// and lists the allowed sources. Apply later replaces the table in one batch.
func (f *Firewall) ApplyBoot(ctx context.Context, p Policy) (written bool, err error) {
	r, err := CompileBoot(p)
	if err != nil {
		return false, fmt.Errorf("compile boot-time firewall policy: %w", err)
	}
	if r.IsOff() {
		return false, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	err = f.transaction(ctx, func(conn *nftables.Conn) error {
		f.preserveExpiry(&r, time.Now())
		conn.CreateTable(table)
		return populateTable(conn, r)
	})
	if errors.Is(err, unix.EEXIST) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("write boot-time firewall table: %w", err)
	}
	f.applied = &r
	f.log.Info("firewall table written: this node's ports are blocked until pgha is up", "mode", p.Mode)
	return true, nil
}
