package firewall

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// CompileBoot gives the ruleset that stands from the boot until the daemon is up:
// pgha's own ports are shut to everyone, in ModeHost everything else but SSH and
// what Extra opens too. It fails where Compile does.
func CompileBoot(p Policy) (Ruleset, error) {
	if err := p.Validate(); err != nil {
		return Ruleset{}, err
	}
	return compile(p, true), nil
}

// Boot writes the ruleset of CompileBoot, unless there is a table: that is then
// the daemon's, or what a daemon has left, which knows who may come in. Apply
// replaces it in one batch. written says whether it was written.
func (f *Firewall) Boot(ctx context.Context, p Policy) (written bool, err error) {
	r, err := CompileBoot(p)
	if err != nil {
		return false, fmt.Errorf("compile firewall policy for the boot: %w", err)
	}
	if r.Off() {
		return false, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	err = f.transaction(ctx, func(conn *nftables.Conn) error {
		f.keepTime(&r, time.Now())
		conn.CreateTable(table)
		return fill(conn, r)
	})
	if errors.Is(err, unix.EEXIST) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("write firewall table for the boot: %w", err)
	}
	f.applied = &r
	f.log.Info("firewall table written: this node is shut until pgha is up", "mode", p.Mode)
	return true, nil
}
