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

// PrepareInit writes everything that the founder of a new cluster needs to
// start. It may be repeated after an interruption: nothing of an unfinished
// init is of any use, so it is made anew.
//
// adopt is the PostgreSQL that the cluster takes over; nil for a new one. more adds to the
// state what the founder has to know from its first start on; the keys are there then.
func PrepareInit(ctx context.Context, p config.Paths, cfg config.File, settings cluster.Settings, sans []string, adopt *Adoption, more ...func(*config.State) error) (config.State, error) {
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
		settings.Postgres, settings.MD5 = adopt.settings.Carried, adopt.md5
		settings.Postgres = readyForBackups(settings.Postgres, adopt.settings.Kept)
	} else {
		settings.Postgres = readyForBackups(settings.Postgres, settings.Postgres)
	}
	own, err := LookupOwners(cluster.RoleData)
	if err != nil {
		return s, err
	}
	if err := startPreparing(p, s, cfg); err != nil {
		return s, err
	}
	if err := writeFounderKeys(p, PKIDir(p, own), cfg, s, settings, now); err != nil {
		return s, err
	}
	if adopt != nil {
		if err := adopt.take(ctx); err != nil {
			return s, err
		}
	}
	for _, add := range more {
		if err := add(&s); err != nil {
			return s, err
		}
	}
	s.Phase = config.PhaseReady
	return s, s.Save(p)
}

// readyForBackups adds to a new cluster's parameters what lets backups begin without a
// restart, unless chosen has something about archiving already. A timeout alone archives nothing.
func readyForBackups(parameters, chosen map[string]string) map[string]string {
	for name := range chosen {
		if name = strings.ToLower(name); strings.HasPrefix(name, "archive_") && name != "archive_timeout" {
			return parameters
		}
	}
	out := maps.Clone(parameters)
	if out == nil {
		out = map[string]string{}
	}
	// An empty command would keep all WAL for ever.
	out["archive_mode"], out["archive_command"] = "on", patroni.ArchiveNothing
	return out
}

// startPreparing writes the state first: whatever is found of this node later
// is then known to belong to an unfinished attempt.
func startPreparing(p config.Paths, s config.State, cfg config.File) error {
	if err := config.MakeDirs(p); err != nil {
		return err
	}
	if err := s.Save(p); err != nil {
		return err
	}
	return cfg.Save(p.Config())
}

func writeFounderKeys(p config.Paths, dir pki.Dir, cfg config.File, s config.State, settings cluster.Settings, now time.Time) error {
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
	sealedCA, err := cluster.EncryptCAKey(key, s.ClusterID, caKey)
	if err != nil {
		return err
	}
	secrets, err := cluster.NewSecrets()
	if err != nil {
		return err
	}
	sealed, err := cluster.EncryptSecrets(key, s.ClusterID, secrets)
	if err != nil {
		return err
	}
	return writeKeys(p, dir, cfg, s, clusterKeys{ca, ca.CertPEM(), key, sealedCA, sealed}, settings, now)
}

// clusterKeys are what the data nodes of a cluster share.
type clusterKeys struct {
	ca                     *pki.CA
	trust                  []byte // ca.crt
	sealing                cluster.SealingKey
	sealedCAKey, sealedAll []byte // the CA's key, and the passwords
}

// writeKeys writes the cluster's keys, and certificates of its first node.
func writeKeys(p config.Paths, dir pki.Dir, cfg config.File, s config.State, keys clusterKeys, settings cluster.Settings, now time.Time) error {
	err := errors.Join(keys.sealing.Save(p.SealingKey()), dir.WriteCA(keys.trust), writeSecret(p.SealedCAKey(), keys.sealedCAKey), writeSecret(p.Secrets(), keys.sealedAll))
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
func (j *Joining) SetConfig(cfg config.File) { j.cfg = cfg }

// Joining is a join on its way: what build has prepared, so that the answer
// can be written.
type Joining struct {
	paths config.Paths
	cfg   config.File
	state config.State
	keys  map[pki.Role][]byte
	major int // of the cluster's PostgreSQL, once Check has been told; 0 = not known
}

// PGMajor returns the major version of the cluster's PostgreSQL, which Check
// has learned; 0 if it is not known.
func (j *Joining) PGMajor() int { return j.major }

// NewJoining prepares a join. The keys are written before the request is sent
// and read again by a repetition: the cluster knows an interrupted join by them.
func NewJoining(p config.Paths, cfg config.File, tok cluster.Token, sans []string) *Joining {
	return &Joining{paths: p, cfg: cfg, keys: map[pki.Role][]byte{}, state: config.State{
		ClusterID: tok.ClusterID, ClusterName: cfg.Cluster, Node: cfg.Name, Role: cfg.Role, Phase: config.PhasePreparing,
		CreatedAt: time.Now().UTC(), TokenID: tok.ID, SANs: sans,
	}}
}

// Check returns the request that asks whether the cluster would take this node
// in. It writes nothing. The cluster's PostgreSQL is taken for this node's
// where none is installed yet.
func (j *Joining) Check(h cluster.Hello) (cluster.JoinRequest, error) {
	req := j.request()
	if j.cfg.Role == cluster.RoleData {
		j.major = h.PGMajor
		if req.PGMajor == 0 {
			req.PGMajor = h.PGMajor
		}
	}
	return req, j.loadKeys(&req)
}

// Request writes the node's keys and returns the request to send.
func (j *Joining) Request() (cluster.JoinRequest, error) {
	req := j.request()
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

func (j *Joining) request() cluster.JoinRequest {
	req := cluster.JoinRequest{
		Name: j.cfg.Name, Role: j.cfg.Role, Addr: j.cfg.Address, Ports: j.cfg.Ports, SANs: j.state.SANs,
		CSRs: map[pki.Role][]byte{}, Version: api.Version,
	}
	if j.cfg.Role == cluster.RoleData {
		req.PGMajor = config.MajorFromBinDir(j.cfg.Postgres.BinDir)
	}
	return req
}

// loadKeys fills the request's CSRs: with the keys of an earlier attempt where
// there are any, with new ones otherwise.
func (j *Joining) loadKeys(req *cluster.JoinRequest) error {
	for _, role := range j.cfg.Role.Roles() {
		if j.keys[role] == nil {
			key, err := os.ReadFile(j.keyPath(role))
			if errors.Is(err, fs.ErrNotExist) {
				key, _, err = pki.NewKeyAndCSR(j.cfg.Name)
			}
			if err != nil {
				return fmt.Errorf("make key %s: %w", role, err)
			}
			j.keys[role] = key
		}
		csr, err := pki.CSRFor(j.keys[role], j.cfg.Name)
		if err != nil {
			return fmt.Errorf("make certificate request %s: %w", role, err)
		}
		req.CSRs[role] = csr
	}
	return nil
}

func (j *Joining) keyPath(r pki.Role) string {
	return filepath.Join(j.paths.PKI(), "joining-"+string(r)+".key")
}

// Finish writes the cluster's answer; from then on this host is a node.
func (j *Joining) Finish(resp cluster.JoinResponse) (config.State, error) {
	s := j.state
	s.ClusterName, s.CreatedAt, s.InitialCluster = resp.Name, time.Now().UTC(), resp.InitialCluster
	j.cfg.Cluster = resp.Name
	own, err := LookupOwners(j.cfg.Role)
	if err != nil {
		return s, err
	}
	dir := PKIDir(j.paths, own)
	ca, err := pki.SigningCert(resp.CAPEM)
	if err != nil {
		return s, err
	}
	errs := []error{dir.WriteCA(resp.CAPEM), j.cfg.Save(j.paths.Config())}
	for role, key := range j.keys {
		errs = append(errs, dir.WriteBundle(role, pki.Bundle{KeyPEM: key, CertPEM: resp.Certs[role], CAPEM: ca}))
	}
	errs = append(errs, fsx.WriteJSON(j.paths.Roster(), config.ClusterCache{Members: resp.Members, Settings: resp.Settings}, 0o600))
	if err := errors.Join(errs...); err != nil {
		return s, err
	}
	if j.cfg.Role == cluster.RoleData {
		if err := j.finishData(resp); err != nil {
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

func (j *Joining) finishData(resp cluster.JoinResponse) error {
	key, err := cluster.SealingKeyFrom(resp.ClusterKey)
	if err != nil {
		return err
	}
	if resp.Secrets == nil {
		return errors.New("the cluster's answer holds no secrets for a data node")
	}
	sealed, err := cluster.EncryptSecrets(key, resp.ID, *resp.Secrets)
	if err != nil {
		return err
	}
	return errors.Join(key.Save(j.paths.SealingKey()), writeSecret(j.paths.SealedCAKey(), resp.SealedCAKey), writeSecret(j.paths.Secrets(), sealed))
}

// Undo removes what Request has written after the cluster refused the join:
// the host is as it was.
func (j *Joining) Undo() error {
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
	for _, path := range []string{p.PKI(), p.Etcd(), p.Roster(), p.Secrets(), p.BackupSettings(), p.Restored(), p.Config(), p.State()} {
		errs = append(errs, os.RemoveAll(path))
	}
	return errors.Join(errs...)
}

// SelfMember is this node as it stands in the roster.
func SelfMember(cfg config.File, s config.State) cluster.Member {
	return cluster.Member{
		Name: cfg.Name, Role: cfg.Role, Addr: cfg.Address, Ports: cfg.Ports, SANs: s.SANs,
		JoinedAt: s.CreatedAt, State: cluster.StateMember, Version: api.Version,
	}
}

// WrongCertificates says what to do about certificates that are missing or not
// this node's. They are never made anew: a second CA would be a second cluster.
func WrongCertificates(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("check certificates: %w: restore it from a backup, ca.crt also from another node; or take this host out with pgha reset --force and join again", err)
	case errors.Is(err, pki.ErrOtherCluster):
		return fmt.Errorf("check certificates: %w: put this node's own files back; or take this host out with pgha reset --force and join again", err)
	}
	return fmt.Errorf("check certificates: %w", err)
}
