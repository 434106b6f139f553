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
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

// Authenticate is the reconcile step that keeps a witness from configuring this data node through etcd. After an upgrade from 0.4.0, the
// primary signs the settings as it finds them. From then on, it undoes unsigned changes.
func (m *Manager) Authenticate(ctx context.Context, w node.World) error {
	before := m.n.Trust()
	cfg := m.programs.PatroniConfig(w)
	var pending map[string]string
	if !before.Enforced {
		pending = patroni.ParametersToImport(w.View.Config, cfg)
	}
	stated := m.n.Peers.StatedAddresses()
	if stated == nil {
		stated = map[string]netip.Addr{}
	}
	stated[m.n.Config.Name] = m.n.Config.Address
	ready := w.ViewFresh && w.SettingsSigned && len(pending) == 0
	trust, allSign := decideTrust(before, w.Members, stated, ready)
	m.n.SetTrust(trust)
	if trust.Enforced != before.Enforced || !maps.Equal(trust.Addresses, before.Addresses) {
		m.n.Wake() // w was read under the former rule
		return nil
	}
	switch {
	case !w.ViewFresh:
		return nil
	case !ready && w.View.Leader == m.n.Config.Name && (allSign || trust.Enforced):
		return m.sign(ctx, w, pending)
	case w.SettingsRejected:
		return errors.New("no data node wrote the settings in etcd, so this node keeps its own until the primary restores them: " + checkWitness)
	}
	if ignored := patroni.IgnoredEntries(w.View.Config, cfg); len(ignored) > 0 {
		return fmt.Errorf("these entries of Patroni's configuration in etcd have no effect: %s. Set parameters with pgha config set, and remove "+
			"each entry with patronictl -c %s edit-config -s NAME=null. If you did not add them, %s",
			api.Clip(fmt.Sprintf("%q", ignored)), m.n.Paths.PatroniYML(), checkWitness)
	}
	return nil
}

const checkWitness = "check the witness, because root there can write etcd (SECURITY.md)"

// decideTrust returns a node's next trust, and whether all data nodes are known to sign. stated has the result of
// [node.Peers.StatedAddresses]. ready means that the settings in etcd are signed and complete. Nothing in etcd can end the
// enforcement: only a data node can, by answering as an earlier version.
func decideTrust(before config.Trust, members []cluster.Member, stated map[string]netip.Addr, ready bool) (config.Trust, bool) {
	next := config.Trust{Enforced: before.Enforced, Addresses: map[string]netip.Addr{}}
	allSign := true
	for _, member := range members {
		if member.Role != cluster.RoleData {
			continue
		}
		addr, answered := stated[member.Name]
		switch {
		case addr.IsValid():
			next.Addresses[member.Name] = addr
		case answered:
			next.Enforced, allSign = false, false
		default:
			allSign = false
			if known, ok := before.Addresses[member.Name]; ok {
				next.Addresses[member.Name] = known
			}
		}
	}
	next.Enforced = next.Enforced || allSign && ready
	return next, allSign
}

// sign stores the settings in effect with their HMAC. It adds the parameters that Patroni will no longer take from its own key.
func (m *Manager) sign(ctx context.Context, w node.World, imported map[string]string) error {
	store, err := m.n.Store()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ops.QuorumTimeout)
	defer cancel()
	switch {
	case m.n.Trust().Enforced: // the stored text may hide fields that only a later version reads
		err = store.PutSettings(ctx, w.Settings, w.SettingsRev)
	case len(imported) == 0:
		err = store.SignSettings(ctx, w.SettingsRev)
	default:
		next := w.Settings
		next.Postgres = maps.Clone(imported)
		maps.Copy(next.Postgres, w.Settings.Postgres)
		what := "taken over from Patroni's configuration: " + strings.Join(slices.Sorted(maps.Keys(imported)), ", ")
		change := cluster.SettingsChange{Actor: api.ActorPgha, What: []string{what}}
		_, _, err = store.ChangeSettings(ctx, w.Settings, next, w.SettingsRev, change)
	}
	if errors.Is(err, cluster.ErrConflict) {
		return nil // the other write starts a new pass
	}
	if err == nil && w.SettingsRejected {
		m.n.Emergency(api.EventConfig, "undid a change of the settings that no data node made", checkWitness)
	}
	return err
}
