package recovery

import (
	"context"
	"crypto/rand"
	"encoding/hex"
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
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
)

// reasonHeritage is that of a snapshot for those who come after the last node.
const reasonHeritage = "backup"

// heritage is the state of a cluster with all that opens it: with a copy of the database
// it is enough to begin the cluster anew where no node of it is left.
type heritage struct {
	Sealing  []byte `json:"sealing_key"`
	Trust    []byte `json:"trusted_cas"`
	Snapshot []byte `json:"snapshot"` // a file, as pgha snapshot saves it
}

// Heritage gives the cluster's state with all that opens it. It is not encrypted: the
// caller does that before it leaves the host.
func (n *Recovery) Heritage(ctx context.Context) (_ []byte, err error) {
	if n.EncryptionKey == nil {
		return nil, errors.New("a witness cannot open the cluster's secrets")
	}
	dir, err := os.MkdirTemp(n.Paths.Lib, ".snapshot-")
	if err != nil {
		return nil, fmt.Errorf("save the cluster's state: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	file := filepath.Join(dir, "state")
	if err := n.saveSnapshotTo(ctx, file, reasonHeritage, time.Now().UTC()); err != nil {
		return nil, err
	}
	h := heritage{Sealing: n.EncryptionKey[:]}
	if h.Snapshot, err = os.ReadFile(file); err != nil {
		return nil, fmt.Errorf("save the cluster's state: %w", err)
	}
	if h.Trust, err = n.PKI.TrustPEM(); err != nil {
		return nil, err
	}
	return json.Marshal(h)
}

// Left is what a lost cluster has left of its state.
type Left struct {
	install.RecoveryBundle
	Info api.SnapshotInfo
	// Keys are all that it had in etcd.
	Keys *cluster.Reader
}

// OpenHeritage reads what [Recovery.Heritage] gave. For that it is unpacked below dir.
func OpenHeritage(ctx context.Context, data []byte, dir string) (out Left, err error) {
	var h heritage
	if err := json.Unmarshal(data, &h); err != nil {
		return out, fmt.Errorf("read the cluster's state: %w", err)
	}
	if out.EncryptionKey, err = cluster.SealingKeyFrom(h.Sealing); err != nil {
		return out, err
	}
	out.Trust, out.Snapshot = h.Trust, h.Snapshot
	file := filepath.Join(dir, "state")
	if err := fsx.WriteFile(file, h.Snapshot, 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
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
	if ca, _, errs[5] = r.CAState(ctx, &out.EncryptionKey); ca != nil {
		out.Trust = ca.TrustPEM()
	}
	out.Keys = r
	return out, errors.Join(errs[:]...)
}

// FoundAnew begins a lost cluster on this node, which was never a member of it, from the
// state that was beside its backup. It can be repeated until it has succeeded.
func (n *Recovery) FoundAnew(ctx context.Context) error {
	if embedded.HoldsMember(n.host.EtcdConfig()) {
		return nil // it was cut off behind its last step
	}
	info, keys, err := openSnapshot(n.Paths.Lib, n.Paths.Restored())
	if err != nil {
		return err
	}
	raw := make([]byte, 8)
	if _, err := rand.Read(raw); err != nil {
		return fmt.Errorf("make generation: %w", err)
	}
	self := install.SelfMember(n.Config, n.State)
	g := selffence.Generation{Number: max(info.Generation, 1) + 1, ID: hex.EncodeToString(raw), At: time.Now().UTC().Truncate(time.Second), By: n.Config.Name}
	o := ops.NewRun("restore", api.ActorPgha, n.Log, func(api.OperationLine) {})
	aside := n.Paths.Etcd() + ".empty"
	if err := n.replaceEtcd(ctx, o, n.Paths.Restored(), g, basis{snapshot: keys, newcomer: &self}, aside); err != nil {
		return err
	}
	n.Event(api.EventRecovery, n.Config.Name, api.ActorPgha, "cluster %s was begun again on %s, from its backup: generation %d", n.State.ClusterName, n.Config.Name, g.Number)
	// It has been made for the first start, and is empty.
	if err := os.Remove(aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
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
	answering, warnings := probeMembers(ctx, data)
	if len(answering) > 0 {
		return nil, fmt.Errorf("%s: the cluster is not lost. Use the nodes that are left (pgha status there), "+
			"or power their hosts off and repeat", strings.Join(answering, "; "))
	}
	if answering, _ = probeMembers(ctx, witnesses); len(answering) > 0 {
		return nil, fmt.Errorf("%s: a witness has no data, but its vote would let a returning data node become a second primary. "+
			"Stop pgha on the witness (systemctl disable --now pgha), then repeat this command", strings.Join(answering, "; "))
	}
	return warnings, nil
}
