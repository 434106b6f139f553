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

// RecoveryBundle holds the state needed to rebuild a cluster that has lost all its nodes.
type RecoveryBundle struct {
	Identity cluster.Identity
	Settings cluster.Settings
	Members  []cluster.Member // the lost members

	EncryptionKey  cluster.SealingKey
	Trust          []byte // trusted CAs, signing CA first
	EncryptedCAKey []byte
	Secrets        []byte // encrypted
	Snapshot       []byte // contents of an etcd snapshot file
}

// dataNodeSANs returns the names of the lost data nodes, so that clients that verify host names keep working once the names point here.
func (bundle RecoveryBundle) dataNodeSANs() []string {
	var out []string
	for _, m := range bundle.Members {
		if m.Role == cluster.RoleData {
			out = append(append(out, m.Name), m.SANs...)
		}
	}
	return slices.DeleteFunc(out, func(name string) bool { return cluster.ValidateSAN(name) != nil })
}

// BeginRestore writes all files except the database for the first node of a lost cluster. Until [FinishRestore], the host is in
// the state of an interrupted init.
func BeginRestore(p config.Paths, cfg config.File, bundle RecoveryBundle, sans []string) (config.State, error) {
	now := time.Now().UTC()
	sans = append(slices.Clone(sans), bundle.dataNodeSANs()...)
	slices.Sort(sans)
	s := config.State{
		ClusterID: bundle.Identity.ID, ClusterName: bundle.Identity.Name, Node: cfg.Name,
		Role: cluster.RoleData, Phase: config.PhasePreparing,
		CreatedAt: now, IsBootstrapNode: true, Restored: true, Settings: &bundle.Settings, SANs: slices.Compact(sans),
		InitialCluster: map[string]string{cfg.Name: cluster.Member{Addr: cfg.Address, Ports: cfg.Ports}.PeerURL()},
	}
	if err := errors.Join(bundle.Identity.Validate(), SelfMember(cfg, s).Validate()); err != nil {
		return s, err
	}
	key, err := cluster.DecryptCAKey(bundle.EncryptionKey, s.ClusterID, bundle.EncryptedCAKey)
	if err != nil {
		return s, err
	}
	signer, err := pki.SigningCert(bundle.Trust)
	if err != nil {
		return s, err
	}
	ca, err := pki.LoadCA(signer, key)
	if err != nil {
		return s, err
	}
	owners, err := LookupOwners(cluster.RoleData)
	if err != nil {
		return s, err
	}
	if err := startPreparing(p, s, cfg); err != nil {
		return s, err
	}
	if err := writeKeys(p, PKIDir(p, owners), cfg, s,
		clusterKeys{ca, bundle.Trust, bundle.EncryptionKey, bundle.EncryptedCAKey, bundle.Secrets}, bundle.Settings, now); err != nil {
		return s, err
	}
	memberCache := config.ClusterCache{Members: []cluster.Member{SelfMember(cfg, s)}, Settings: bundle.Settings}
	return s, errors.Join(fsx.WriteJSON(p.Roster(), memberCache, 0o600),
		fsx.WriteFile(p.Restored(), bundle.Snapshot, 0o600, fsx.KeepOwner, fsx.KeepOwner))
}

// BeginClone is like [BeginRestore] for an independent cluster that can run alongside the original. The clone gets its own
// identity, CA and passwords, and drops the settings tied to the original's clients and tools.
func BeginClone(p config.Paths, cfg config.File, bundle RecoveryBundle, sans []string) (config.State, error) {
	now := time.Now().UTC()
	id, err := cluster.NewIdentity(cfg.Cluster, now)
	if err != nil {
		return config.State{}, err
	}
	settings := bundle.Settings
	settings.SANs, settings.Slots, settings.Nodes = nil, nil, nil
	settings.Change = 0
	settings.Floating = nil
	settings.Postgres = maps.Clone(settings.Postgres)
	maps.DeleteFunc(settings.Postgres, func(name, _ string) bool { return strings.HasPrefix(name, "archive_") })
	settings.Postgres = withArchivingEnabled(settings.Postgres, nil)
	s := config.State{
		ClusterID: id.ID, ClusterName: id.Name, Node: cfg.Name, Role: cluster.RoleData, Phase: config.PhasePreparing,
		CreatedAt: id.CreatedAt, IsBootstrapNode: true, Restored: true, Adopted: cfg.Postgres.DataDir, Settings: &settings, SANs: sans,
		InitialCluster: map[string]string{cfg.Name: cluster.Member{Addr: cfg.Address, Ports: cfg.Ports}.PeerURL()},
	}
	if err := errors.Join(settings.Validate(), SelfMember(cfg, s).Validate()); err != nil {
		return s, err
	}
	owners, err := LookupOwners(cluster.RoleData)
	if err != nil {
		return s, err
	}
	if err := startPreparing(p, s, cfg); err != nil {
		return s, err
	}
	return s, writeBootstrapKeys(p, PKIDir(p, owners), cfg, s, settings, now)
}

// FinishRestore marks the node as ready once its database is restored.
func FinishRestore(p config.Paths, s config.State) error {
	s.Phase = config.PhaseReady
	if err := s.Save(p); err != nil {
		return fmt.Errorf("make this host a node: %w", err)
	}
	return nil
}
