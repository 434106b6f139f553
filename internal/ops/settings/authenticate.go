package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

const checkWitness = "check the witness, because root there can write etcd (SECURITY.md)"

// Authenticate is the reconcile step that keeps a witness from configuring this data node through etcd. Data nodes sign the settings
// with a key that a witness lacks. A cluster that is upgraded from 0.4.0 or earlier passes through three stages:
//
//  1. While a data node may run a version that does not sign, unsigned settings are accepted.
//  2. Once all data nodes sign, the primary signs the settings as it finds them. It adds the parameters that were set only in
//     Patroni's own configuration in etcd, which the next stage ignores.
//  3. Each node that sees the result enforces signatures: it ignores unsigned changes, and as the primary it undoes them.
func (m *Manager) Authenticate(ctx context.Context, w node.World) error {
	before := m.n.Trust()
	patroniConfig := m.programs.PatroniConfig(w)
	var toImport map[string]string // the parameters of stage 2
	if !before.Enforced {
		toImport = patroni.ParametersToImport(w.View.Config, patroniConfig)
	}
	// Nothing is left to sign or to import, according to a read of etcd in this pass. That completes stage 2.
	isSettled := w.ViewFresh && w.SettingsSigned && len(toImport) == 0

	// The trust is what this node believes regardless of etcd: whether it enforces signatures (stage 3), and the data nodes' addresses.
	stated := m.statedAddresses()
	trust := decideTrust(before, w.Members, stated, isSettled)
	m.n.SetTrust(trust)
	if trust.Enforced != before.Enforced || !maps.Equal(trust.Addresses, before.Addresses) {
		m.n.Wake() // w was read under the former trust, so the next pass decides the rest
		return nil
	}
	if !w.ViewFresh {
		return nil
	}

	isPastFirstStage := trust.Enforced || findSigningSupport(w.Members, stated) == allNodesSign
	needsSigning := isPastFirstStage && !isSettled // the first signature in stage 2, or the undoing of an unsigned change in stage 3
	if needsSigning && m.n.HoldsLeaderKey(w.View) {
		return m.sign(ctx, w, toImport)
	}
	if w.SettingsRejected {
		return errors.New("no data node wrote the settings in etcd, so this node keeps its own until the primary restores them: " + checkWitness)
	}
	if ignored := patroni.IgnoredEntries(w.View.Config, patroniConfig); len(ignored) > 0 {
		return fmt.Errorf("these entries of Patroni's configuration in etcd have no effect: %s. Set parameters with pgha config set, and remove "+
			"each entry with patronictl -c %s edit-config -s NAME=null. If you did not add them, %s",
			api.Clip(fmt.Sprintf("%q", ignored)), m.n.Paths.PatroniYML(), checkWitness)
	}
	return nil
}

// statedAddresses returns the address that each data node, including this one, has reported for itself without going through etcd.
// A node that has not answered has no entry. A node whose version does not sign the settings has the zero address.
func (m *Manager) statedAddresses() map[string]netip.Addr {
	stated := map[string]netip.Addr{}
	maps.Copy(stated, m.n.Peers.StatedAddresses())
	stated[m.n.Config.Name] = m.n.Config.Address
	return stated
}

// sign stores the settings that are in effect on this node with their signature (an HMAC). It adds the parameters in toImport.
func (m *Manager) sign(ctx context.Context, w node.World, toImport map[string]string) error {
	store, err := m.n.Store()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ops.QuorumTimeout)
	defer cancel()
	switch {
	case m.n.Trust().Enforced:
		// Replace the unsigned value instead of signing it: it may hide forged fields that only a later version reads.
		err = store.PutSettings(ctx, w.Settings, w.SettingsRev)
	case len(toImport) == 0:
		err = store.SignSettings(ctx, w.SettingsRev)
	default:
		err = importParameters(ctx, store, w, toImport)
	}
	if errors.Is(err, cluster.ErrConflict) {
		return nil // the settings have changed meanwhile, which starts another reconcile pass
	}
	if err == nil && w.SettingsRejected {
		m.n.Emergency(api.EventConfig, "undid a change of the settings that no data node made", checkWitness)
	}
	return err
}

// importParameters adds PostgreSQL parameters to the settings, as a signed change in their history. Values in the settings prevail.
func importParameters(ctx context.Context, store *cluster.Store, w node.World, parameters map[string]string) error {
	next := w.Settings
	next.Postgres = maps.Clone(parameters)
	maps.Copy(next.Postgres, w.Settings.Postgres)
	what := "taken over from Patroni's configuration: " + strings.Join(slices.Sorted(maps.Keys(parameters)), ", ")
	change := cluster.SettingsChange{Actor: api.ActorPgha, What: []string{what}}
	_, _, err := store.ChangeSettings(ctx, w.Settings, next, w.SettingsRev, change)
	return err
}
