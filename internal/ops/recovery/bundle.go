package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node/install"
	"pgha/internal/ops"
)

// reasonBundle marks the snapshot in a recovery bundle.
const reasonBundle = "backup"

// bundle is the payload of a recovery bundle: the cluster's state and keys. Together with a database backup, it restores a
// cluster that has lost all nodes.
type bundle struct {
	Sealing  []byte `json:"sealing_key"`
	Trust    []byte `json:"trusted_cas"`
	Snapshot []byte `json:"snapshot"` // in the file format of pgha snapshot
}

// ExportBundle returns the cluster's state and keys in plaintext. The caller must encrypt them before they leave the host.
func (r *Recovery) ExportBundle(ctx context.Context) (_ []byte, err error) {
	if r.n.EncryptionKey == nil {
		return nil, errors.New("a witness cannot decrypt the cluster's secrets")
	}
	dir, err := os.MkdirTemp(r.n.Paths.Lib, ".snapshot-")
	if err != nil {
		return nil, fmt.Errorf("save the cluster's state: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	file := filepath.Join(dir, "state")
	if err := r.saveSnapshotTo(ctx, file, reasonBundle, time.Now().UTC()); err != nil {
		return nil, err
	}
	b := bundle{Sealing: r.n.EncryptionKey[:]}
	b.Snapshot, err = os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("save the cluster's state: %w", err)
	}
	b.Trust, err = r.n.PKI.TrustPEM()
	if err != nil {
		return nil, err
	}
	return json.Marshal(b)
}

// BundleContents is a lost cluster's state, decoded from its recovery bundle.
type BundleContents struct {
	install.RecoveryBundle
	Info api.SnapshotInfo
	// Keys reads the cluster's etcd keyspace.
	Keys *cluster.Reader
}

// OpenBundle decodes the result of [Recovery.ExportBundle], using dir for temporary files.
func OpenBundle(ctx context.Context, data []byte, dir string) (out BundleContents, err error) {
	var b bundle
	if err := json.Unmarshal(data, &b); err != nil {
		return out, fmt.Errorf("read the cluster's state: %w", err)
	}
	out.EncryptionKey, err = cluster.SealingKeyFrom(b.Sealing)
	if err != nil {
		return out, err
	}
	out.Trust, out.Snapshot = b.Trust, b.Snapshot
	file := filepath.Join(dir, "state")
	if err := fsx.WriteFile(file, b.Snapshot, 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, os.Remove(file)) }()
	info, keys, err := openSnapshot(dir, file)
	if err != nil {
		return out, err
	}
	out.Info = info
	r := cluster.NewSnapshotReader(keys, info.ClusterID, &out.EncryptionKey)
	var errs [6]error
	out.Identity, errs[0] = r.Identity(ctx)
	out.Settings, _, errs[1] = r.Settings(ctx)
	out.Members, _, errs[2] = r.Members(ctx)
	out.EncryptedCAKey, errs[3] = r.EncryptedCAKey(ctx)
	out.Secrets, errs[4] = r.EncryptedSecrets(ctx)
	// During a CA rotation the writer's trust file can be a step behind the snapshot, and would not match the CA's key.
	var ca *cluster.CAState
	ca, _, errs[5] = r.CAState(ctx, &out.EncryptionKey)
	if ca != nil {
		out.Trust = ca.TrustPEM()
	}
	out.Keys = r
	return out, errors.Join(errs[:]...)
}

// BootstrapFromBundle starts a lost cluster from its recovery bundle on this node, which was never a member. It is idempotent.
func (r *Recovery) BootstrapFromBundle(ctx context.Context) error {
	if embedded.HoldsMember(r.deps.EtcdConfig()) {
		return nil // interrupted after the last step
	}
	info, keys, err := openSnapshot(r.n.Paths.Lib, r.n.Paths.Restored())
	if err != nil {
		return err
	}
	g, err := r.deps.SelfFence.NewGeneration(max(info.Generation, 1)+1, "", nil)
	if err != nil {
		return err
	}
	g.TookOver = true // init has found the archive idle
	self := install.SelfMember(r.n.Config, r.n.State)
	run := ops.NewRun("restore", api.ActorPgha, r.n.Log, func(api.OperationLine) {})
	oldDir := r.spareEtcdDir(".empty")
	if err := r.replaceEtcd(ctx, run, r.n.Paths.Restored(), g, sourceState{snapshot: keys, newMember: &self}, oldDir); err != nil {
		return err
	}
	r.n.Event(api.EventRecovery, r.n.Config.Name, api.ActorPgha, "cluster %s was restored from its backup on %s: generation %d",
		r.n.State.ClusterName, r.n.Config.Name, g.Number)
	// The directory was created for the first start and is empty.
	if err := os.Remove(oldDir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove an empty directory: %w", err)
	}
	return nil
}

// CheckLost refuses to restore a cluster while one of its members answers. It warns of data nodes whose host is still up.
func CheckLost(ctx context.Context, members []cluster.Member) (warnings []string, err error) {
	var data, witnesses []cluster.Member
	for _, m := range members {
		if m.Role == cluster.RoleData {
			data = append(data, m)
		} else {
			witnesses = append(witnesses, m)
		}
	}
	reachable, warnings := probeMembers(ctx, data)
	if len(reachable) > 0 {
		return nil, fmt.Errorf("%s: the cluster is not lost. Use the nodes that are left (pgha status there), "+
			"or power their hosts off and repeat", strings.Join(reachable, "; "))
	}
	if reachable, _ = probeMembers(ctx, witnesses); len(reachable) > 0 {
		return nil, fmt.Errorf("%s: a witness has no data, but its vote would let a returning data node become a second primary. "+
			"Stop pgha on the witness (systemctl disable --now pgha), then repeat this command", strings.Join(reachable, "; "))
	}
	return warnings, context.Cause(ctx) // to an interrupted probe, every member seems lost
}
