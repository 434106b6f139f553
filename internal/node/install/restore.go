package install

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

// Heritage is what a cluster of which no node is left hands to the host that goes on with it.
type Heritage struct {
	Identity cluster.Identity
	Settings cluster.Settings
	Members  []cluster.Member // that are lost

	Sealing     cluster.SealingKey
	Trust       []byte // the CAs that are believed, the one that signs first
	SealedCAKey []byte
	Secrets     []byte // sealed
	Snapshot    []byte // of etcd's keyspace, a file
}

// names are those by which clients have known the lost data nodes: who checks the name in a
// certificate goes on with them when they lead here.
func (h Heritage) names() []string {
	var out []string
	for _, m := range h.Members {
		if m.Role == cluster.RoleData {
			out = append(append(out, m.Name), m.SANs...)
		}
	}
	return slices.DeleteFunc(out, func(name string) bool { return cluster.ValidateSAN(name) != nil })
}

// BeginRestore writes everything but the database that the first node of a lost cluster
// needs to start. Until [FinishRestore] the host is one on which init was interrupted.
func BeginRestore(p config.Paths, cfg config.File, h Heritage, sans []string) (config.State, error) {
	now := time.Now().UTC()
	sans = append(slices.Clone(sans), h.names()...)
	slices.Sort(sans)
	s := config.State{
		ClusterID: h.Identity.ID, ClusterName: h.Identity.Name, Node: cfg.Name, Role: cluster.RoleData, Phase: config.PhasePreparing,
		CreatedAt: now, IsBootstrapNode: true, Restored: true, Settings: &h.Settings, SANs: slices.Compact(sans),
		InitialCluster: map[string]string{cfg.Name: cluster.Member{Addr: cfg.Address, Ports: cfg.Ports}.PeerURL()},
	}
	if err := errors.Join(h.Identity.Validate(), SelfMember(cfg, s).Validate()); err != nil {
		return s, err
	}
	key, err := cluster.DecryptCAKey(h.Sealing, s.ClusterID, h.SealedCAKey)
	if err != nil {
		return s, err
	}
	signer, err := pki.SigningCert(h.Trust)
	if err != nil {
		return s, err
	}
	ca, err := pki.LoadCA(signer, key)
	if err != nil {
		return s, err
	}
	own, err := LookupOwners(cluster.RoleData)
	if err != nil {
		return s, err
	}
	if err := startPreparing(p, s, cfg); err != nil {
		return s, err
	}
	if err := writeKeys(p, PKIDir(p, own), cfg, s, clusterKeys{ca, h.Trust, h.Sealing, h.SealedCAKey, h.Secrets}, h.Settings, now); err != nil {
		return s, err
	}
	roster := config.ClusterCache{Members: []cluster.Member{SelfMember(cfg, s)}, Settings: h.Settings}
	return s, errors.Join(fsx.WriteJSON(p.Roster(), roster, 0o600), fsx.WriteFile(p.Restored(), h.Snapshot, 0o600, fsx.KeepOwner, fsx.KeepOwner))
}

// BeginClone is [BeginRestore] for a cluster of its own that takes the database over, and may
// live beside the one that it is a copy of: with its own identity, CA and passwords, and
// without what leads to the other's clients and tools.
func BeginClone(p config.Paths, cfg config.File, h Heritage, sans []string) (config.State, error) {
	now := time.Now().UTC()
	id, err := cluster.NewIdentity(cfg.Cluster, now)
	if err != nil {
		return config.State{}, err
	}
	settings := h.Settings
	settings.SANs, settings.Slots, settings.Nodes, settings.Change = nil, nil, nil, 0
	settings.Postgres = maps.Clone(settings.Postgres)
	maps.DeleteFunc(settings.Postgres, func(name, _ string) bool { return strings.HasPrefix(name, "archive_") })
	settings.Postgres = readyForBackups(settings.Postgres, nil)
	s := config.State{
		ClusterID: id.ID, ClusterName: id.Name, Node: cfg.Name, Role: cluster.RoleData, Phase: config.PhasePreparing,
		CreatedAt: id.CreatedAt, IsBootstrapNode: true, Restored: true, Adopted: cfg.Postgres.DataDir, Settings: &settings, SANs: sans,
		InitialCluster: map[string]string{cfg.Name: cluster.Member{Addr: cfg.Address, Ports: cfg.Ports}.PeerURL()},
	}
	if err := errors.Join(settings.Validate(), SelfMember(cfg, s).Validate()); err != nil {
		return s, err
	}
	own, err := LookupOwners(cluster.RoleData)
	if err != nil {
		return s, err
	}
	if err := startPreparing(p, s, cfg); err != nil {
		return s, err
	}
	return s, writeFounderKeys(p, PKIDir(p, own), cfg, s, settings, now)
}

// FinishRestore makes the host a node, once its database is there.
func FinishRestore(p config.Paths, s config.State) error {
	s.Phase = config.PhaseReady
	if err := s.Save(p); err != nil {
		return fmt.Errorf("make this host a node: %w", err)
	}
	return nil
}
