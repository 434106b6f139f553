package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/pg/patroni"
)

// PrepareInit writes all files that the bootstrap node of a new cluster needs. It can be retried after an interruption, and then
// regenerates everything.
//
// adopt is the PostgreSQL to take over, or nil for a new database. hooks run after the keys are written and add state that the
// first start needs.
func PrepareInit(ctx context.Context, p config.Paths, cfg config.File, settings cluster.Settings, sans []string,
	adopt *Adoption, hooks ...func(*config.State) error,
) (config.State, error) {
	now := time.Now().UTC()
	id, err := cluster.NewIdentity(cfg.Cluster, now)
	if err != nil {
		return config.State{}, err
	}
	s := config.State{
		ClusterID: id.ID, ClusterName: id.Name, Node: cfg.Name, Role: cluster.RoleData, Phase: config.PhasePreparing,
		CreatedAt: id.CreatedAt, IsBootstrapNode: true, Settings: &settings, SANs: sans,
		InitialCluster: map[string]string{cfg.Name: cluster.Member{Addr: cfg.Address, Ports: cfg.Ports}.PeerURL()},
	}
	if err := settings.Validate(); err != nil {
		return s, err
	}
	if err := SelfMember(cfg, s).Validate(); err != nil {
		return s, err
	}
	if adopt != nil {
		s.Adopted, s.SystemID = adopt.Dir, adopt.SystemID
		settings.Postgres, settings.MD5 = adopt.settings.ClusterWide, adopt.md5
		settings.Postgres = withArchivingEnabled(settings.Postgres, adopt.settings.Retained)
	} else {
		settings.Postgres = withArchivingEnabled(settings.Postgres, settings.Postgres)
	}
	owners, err := LookupOwners(cluster.RoleData)
	if err != nil {
		return s, err
	}
	if err := startPreparing(p, s, cfg); err != nil {
		return s, err
	}
	if err := writeBootstrapKeys(p, PKIDir(p, owners), cfg, s, settings, now); err != nil {
		return s, err
	}
	if adopt != nil {
		if err := adopt.apply(ctx); err != nil {
			return s, err
		}
	}
	for _, hook := range hooks {
		if err := hook(&s); err != nil {
			return s, err
		}
	}
	s.Phase = config.PhaseReady
	return s, s.Save(p)
}

// withArchivingEnabled adds the parameters that allow backups to start without a restart, unless configured already has archive
// settings. archive_timeout alone does not count.
func withArchivingEnabled(parameters, configured map[string]string) map[string]string {
	for name := range configured {
		if name = strings.ToLower(name); strings.HasPrefix(name, "archive_") && name != "archive_timeout" {
			return parameters
		}
	}
	out := maps.Clone(parameters)
	if out == nil {
		out = map[string]string{}
	}
	// An empty command would keep all WAL for ever.
	out["archive_mode"], out["archive_command"] = "on", patroni.NoopArchiveCommand
	return out
}

// startPreparing writes the state file first, so that all later files are known to belong to an unfinished attempt.
func startPreparing(p config.Paths, s config.State, cfg config.File) error {
	if err := config.MakeDirs(p); err != nil {
		return err
	}
	if err := s.Save(p); err != nil {
		return err
	}
	return cfg.Save(p.Config())
}

func writeBootstrapKeys(p config.Paths, dir pki.Dir, cfg config.File, s config.State, settings cluster.Settings, now time.Time) error {
	key, err := cluster.NewSealingKey()
	if err != nil {
		return err
	}
	ca, err := pki.NewCA(s.ClusterID, s.ClusterName, now)
	if err != nil {
		return err
	}
	caKey, err := ca.KeyPEM()
	if err != nil {
		return err
	}
	encryptedCA, err := cluster.EncryptCAKey(key, s.ClusterID, caKey)
	if err != nil {
		return err
	}
	secrets, err := cluster.NewSecrets()
	if err != nil {
		return err
	}
	encrypted, err := cluster.EncryptSecrets(key, s.ClusterID, secrets)
	if err != nil {
		return err
	}
	return writeKeys(p, dir, cfg, s, clusterKeys{ca, ca.CertPEM(), key, encryptedCA, encrypted}, settings, now)
}

// clusterKeys is the key material that all data nodes share.
type clusterKeys struct {
	ca                               *pki.CA
	trust                            []byte // ca.crt
	encryptionKey                    cluster.SealingKey
	encryptedCAKey, encryptedSecrets []byte
}

// writeKeys writes the cluster's keys, and certificates of its first node.
func writeKeys(
	p config.Paths, dir pki.Dir, cfg config.File, s config.State, keys clusterKeys, settings cluster.Settings, now time.Time,
) error {
	err := errors.Join(keys.encryptionKey.Save(p.SealingKey()), dir.WriteCA(keys.trust),
		writeSecret(p.SealedCAKey(), keys.encryptedCAKey), writeSecret(p.Secrets(), keys.encryptedSecrets))
	if err != nil {
		return err
	}
	ca, self := keys.ca, SelfMember(cfg, s)
	for role, spec := range cluster.LeafSpecs(s.Identity(), self, []cluster.Member{self}, settings) {
		keyPEM, csr, err := pki.NewKeyAndCSR(spec.CommonName)
		if err != nil {
			return err
		}
		cert, err := ca.Sign(csr, spec, now)
		if err != nil {
			return fmt.Errorf("sign certificate %s: %w", role, err)
		}
		if err := dir.WriteBundle(role, pki.Bundle{KeyPEM: keyPEM, CertPEM: cert, CAPEM: ca.CertPEM()}); err != nil {
			return fmt.Errorf("write certificate %s: %w", role, err)
		}
	}
	return nil
}

func writeSecret(path string, data []byte) error {
	return fsx.WriteFile(path, data, 0o600, fsx.KeepOwner, fsx.KeepOwner)
}

// SetConfig replaces the configuration, once the host is prepared.
func (j *Joiner) SetConfig(cfg config.File) { j.cfg = cfg }

// Joiner holds the state of a join in progress, from the request to the response.
type Joiner struct {
	ExtensionPackages []string // the cluster's, as recorded by PreflightRequest
	RepositoryUID     uint32   // likewise

	paths config.Paths
	cfg   config.File
	state config.State
	keys  map[pki.Role][]byte
	major int // the cluster's PostgreSQL version; 0 if unknown
}

// PGMajor returns the cluster's PostgreSQL major version as recorded by PreflightRequest, or 0 if unknown.
func (j *Joiner) PGMajor() int { return j.major }

// NewJoiner prepares a join. The keys are written before the request is sent and reused on a retry, because the cluster
// recognizes an interrupted join by them.
func NewJoiner(p config.Paths, cfg config.File, tok cluster.Token, sans []string) *Joiner {
	return &Joiner{paths: p, cfg: cfg, keys: map[pki.Role][]byte{}, state: config.State{
		ClusterID: tok.ClusterID, ClusterName: cfg.Cluster, Node: cfg.Name, Role: cfg.Role, Phase: config.PhasePreparing,
		CreatedAt: time.Now().UTC(), TokenID: tok.ID, SANs: sans,
	}}
}

// PreflightRequest returns a request that checks whether the cluster would admit this node. It writes no files. If PostgreSQL is
// not installed yet, the cluster's version is assumed.
func (j *Joiner) PreflightRequest(h cluster.Hello) (cluster.JoinRequest, error) {
	req := j.baseRequest()
	if j.cfg.Role == cluster.RoleData {
		j.major, j.ExtensionPackages, j.RepositoryUID = h.PGMajor, h.ExtensionPackages, h.RepositoryUID
		if req.PGMajor == 0 {
			req.PGMajor = h.PGMajor
		}
	}
	err := j.loadKeys(&req)
	return req, err
}

// Request writes the node's keys and returns the request to send.
func (j *Joiner) Request() (cluster.JoinRequest, error) {
	req := j.baseRequest()
	if err := startPreparing(j.paths, j.state, j.cfg); err != nil {
		return req, err
	}
	if err := j.loadKeys(&req); err != nil {
		return req, err
	}
	for role, key := range j.keys {
		if err := writeSecret(j.keyPath(role), key); err != nil {
			return req, fmt.Errorf("write key %s: %w", role, err)
		}
	}
	return req, nil
}

func (j *Joiner) baseRequest() cluster.JoinRequest {
	req := cluster.JoinRequest{
		Name: j.cfg.Name, Role: j.cfg.Role, Addr: j.cfg.Address, Ports: j.cfg.Ports, SANs: j.state.SANs,
		CSRs: map[pki.Role][]byte{}, Version: api.Version,
	}
	if j.cfg.Role == cluster.RoleData {
		req.PGMajor = config.MajorFromBinDir(j.cfg.Postgres.BinDir)
	}
	return req
}

// loadKeys fills in the request's CSRs, reusing the keys of an earlier attempt if they exist.
func (j *Joiner) loadKeys(req *cluster.JoinRequest) error {
	for _, role := range j.cfg.Role.Roles() {
		if j.keys[role] == nil {
			key, err := os.ReadFile(j.keyPath(role))
			if errors.Is(err, fs.ErrNotExist) {
				key, _, err = pki.NewKeyAndCSR(j.cfg.Name)
			}
			if err != nil {
				return fmt.Errorf("create key %s: %w", role, err)
			}
			j.keys[role] = key
		}
		csr, err := pki.CSRFor(j.keys[role], j.cfg.Name)
		if err != nil {
			return fmt.Errorf("create certificate request %s: %w", role, err)
		}
		req.CSRs[role] = csr
	}
	return nil
}

func (j *Joiner) keyPath(r pki.Role) string {
	return filepath.Join(j.paths.PKI(), "joining-"+string(r)+".key")
}

// Finish persists the cluster's response, which makes this host a node.
func (j *Joiner) Finish(resp cluster.JoinResponse) (config.State, error) {
	s := j.state
	s.ClusterName, s.CreatedAt, s.InitialCluster = resp.Name, time.Now().UTC(), resp.InitialCluster
	j.cfg.Cluster = resp.Name
	owners, err := LookupOwners(j.cfg.Role)
	if err != nil {
		return s, err
	}
	dir := PKIDir(j.paths, owners)
	ca, err := pki.SigningCert(resp.CAPEM)
	if err != nil {
		return s, err
	}
	errs := []error{dir.WriteCA(resp.CAPEM), j.cfg.Save(j.paths.Config())}
	for role, key := range j.keys {
		errs = append(errs, dir.WriteBundle(role, pki.Bundle{KeyPEM: key, CertPEM: resp.Certs[role], CAPEM: ca}))
	}
	cache := config.ClusterCache{Members: resp.Members, Settings: resp.Settings}
	if j.cfg.Role == cluster.RoleData {
		cache.Trust = config.TrustAtJoin(resp.Members)
	}
	errs = append(errs, fsx.WriteJSON(j.paths.Roster(), cache, 0o600))
	if err := errors.Join(errs...); err != nil {
		return s, err
	}
	if j.cfg.Role == cluster.RoleData {
		if err := j.writeDataNodeSecrets(resp); err != nil {
			return s, err
		}
	}
	for role := range j.keys {
		if err := os.Remove(j.keyPath(role)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return s, fmt.Errorf("remove temporary key: %w", err)
		}
	}
	s.Phase = config.PhaseReady
	return s, s.Save(j.paths)
}

func (j *Joiner) writeDataNodeSecrets(resp cluster.JoinResponse) error {
	key, err := cluster.SealingKeyFrom(resp.ClusterKey)
	if err != nil {
		return err
	}
	if resp.Secrets == nil {
		return errors.New("the cluster's answer holds no secrets for a data node")
	}
	encrypted, err := cluster.EncryptSecrets(key, resp.ID, *resp.Secrets)
	if err != nil {
		return err
	}
	return errors.Join(key.Save(j.paths.SealingKey()), writeSecret(j.paths.SealedCAKey(), resp.SealedCAKey),
		writeSecret(j.paths.Secrets(), encrypted))
}

// Undo removes the files that Request wrote, after the cluster refused the join.
func (j *Joiner) Undo() error {
	return RemovePrepared(j.paths)
}

// RemovePrepared removes the files of an init or join that has not finished.
func RemovePrepared(p config.Paths) error {
	s, err := config.LoadState(p)
	if errors.Is(err, config.ErrNoNode) {
		return nil
	}
	if err != nil {
		return err
	}
	if s.Phase != config.PhasePreparing {
		return errors.New("remove prepared files: this host is a node already")
	}
	var errs []error
	for _, path := range []string{
		p.Spares(), p.PKI(), p.Etcd(), p.Roster(), p.Secrets(), p.BackupSettings(), p.Restored(), p.Config(), p.State(),
	} {
		errs = append(errs, os.RemoveAll(path))
	}
	return errors.Join(errs...)
}

// SelfMember returns this node's entry in the member list.
func SelfMember(cfg config.File, s config.State) cluster.Member {
	return cluster.Member{
		Name: cfg.Name, Role: cfg.Role, Addr: cfg.Address, Ports: cfg.Ports, SANs: s.SANs,
		JoinedAt: s.CreatedAt, State: cluster.StateMember, Version: api.Version,
	}
}
