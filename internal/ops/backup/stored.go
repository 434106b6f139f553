package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// Where backups stand in etcd, below the cluster's own prefix.
const (
	// KeyStored holds the settings with their secrets, sealed: whoever can write to etcd
	// and is no data node cannot lead WAL elsewhere.
	KeyStored = "backup"
	// KeySeen holds what was last seen of the store, for everybody to show.
	KeySeen = "backups"
)

// stored is what a cluster knows of its backups for good.
type stored struct {
	On       bool     `json:"on"`
	Settings Settings `json:"settings"`
	// Secrets outlive the backups being off: a repository keeps its passphrase.
	Secrets Secrets `json:"secrets"`
	// Disks are the nodes whose disks hold copies where there is no store. The first has the
	// repository 1, everywhere.
	Disks [copies]string `json:"disks,omitzero"`
	// Since is from when on WAL is kept in this store without a pause. What was copied
	// before it cannot be restored to a later time.
	Since time.Time `json:"since"`
	// Default says that nobody has asked for them: see [Backups.yields].
	Default bool `json:"default,omitempty"`
	// Paused says that WAL is given up, as the store was away until the disk was nearly full.
	Paused bool `json:"paused,omitempty"`
	// KeyShown is when somebody has seen the recovery key that these settings make.
	KeyShown time.Time `json:"key_shown,omitzero"`
	// Former are the repositories used before this one, newest first. [Backups.put] maintains the list.
	Former [maxFormer]location `json:"former,omitzero"`
}

// sealed is how it stands in etcd, and on the disk for a start without a quorum.
type sealed struct {
	Sealed []byte `json:"sealed"`
}

func (v stored) seal(key cluster.SealingKey, clusterID string) (sealed, error) {
	plain, err := json.Marshal(v)
	if err != nil {
		return sealed{}, fmt.Errorf("encode the settings of backups: %w", err)
	}
	data, err := cluster.Seal(key, clusterID, KeyStored, plain)
	return sealed{data}, err
}

func (s sealed) open(key cluster.SealingKey, clusterID string) (v stored, err error) {
	plain, err := cluster.Open(key, clusterID, KeyStored, s.Sealed)
	if err != nil {
		return v, fmt.Errorf("read the settings of backups: %w", err)
	}
	if err := json.Unmarshal(plain, &v); err != nil {
		return stored{}, errors.New("read the settings of backups: they are of another version")
	}
	return v, nil
}

// memory is what a node has of it.
type memory struct {
	mu    sync.Mutex
	last  []byte // as it was sealed
	value stored
	rev   int64 // of its key
}

func (m *memory) get() (stored, int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.value, m.rev
}

// Load reads what this node knew of backups when it was stopped: WAL has to be kept from
// the first moment, also without a quorum.
func (b *Backups) Load() error {
	var s sealed
	err := fsx.ReadJSON(b.n.Paths.BackupSettings(), &s)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return b.open(s, 0)
}

func (b *Backups) open(s sealed, rev int64) error {
	b.stored.mu.Lock()
	defer b.stored.mu.Unlock()
	if bytes.Equal(s.Sealed, b.stored.last) {
		b.stored.rev = rev
		return nil
	}
	v, err := s.open(*b.n.Sealing, b.n.State.ClusterID)
	if err != nil {
		return err
	}
	b.stored.last, b.stored.value, b.stored.rev = s.Sealed, v, rev
	return nil
}

// Read reads what the cluster knows of its backups. What cannot be read leaves this node
// with what it had.
func (b *Backups) Read(ctx context.Context, store *cluster.Reader, w *node.World) error {
	var seen api.Backups
	_, known, err := store.Value(ctx, KeySeen, &seen)
	if err != nil {
		return err
	}
	if w.Backups = nil; known {
		w.Backups = &seen
	}
	if b.n.Sealing == nil {
		return nil
	}
	var s sealed
	rev, known, err := store.Value(ctx, KeyStored, &s)
	if err != nil {
		return err
	}
	if !known {
		b.stored.mu.Lock()
		defer b.stored.mu.Unlock()
		if b.stored.last != nil {
			b.stored.last, b.stored.value, b.stored.rev = nil, stored{}, 0
			return os.RemoveAll(b.n.Paths.BackupSettings())
		}
		return nil
	}
	before, _ := b.stored.get()
	err = b.open(s, rev)
	b.n.Problem(api.CodeBackupSettings, err)
	if err != nil {
		return nil // the rest of the cluster's state is good
	}
	after, _ := b.stored.get()
	if after == before {
		if _, err := os.Stat(b.n.Paths.BackupSettings()); err == nil {
			return nil
		}
	}
	if err := b.makeDirs(); err != nil {
		return err
	}
	return errors.Join(fsx.WriteJSON(b.n.Paths.BackupSettings(), s, 0o600), b.removeForgottenConfigs(after))
}

// current is what the cluster has decided, read with a quorum: what is in memory may be from before
// somebody's last command.
func (b *Backups) current(ctx context.Context) (v stored, rev int64, err error) {
	store, err := b.n.Store()
	if err != nil {
		return v, 0, err
	}
	var s sealed
	rev, known, err := store.Value(ctx, KeyStored, &s)
	if err != nil || !known {
		return v, 0, err
	}
	v, err = s.open(*b.n.Sealing, b.n.State.ClusterID)
	return v, rev, err
}

// put stores v where the key is still at rev, so that of two operators one hears of the
// other.
func (b *Backups) put(ctx context.Context, v stored, rev int64) error {
	before, _, err := b.current(ctx) // if this is newer than rev, the swap fails
	if err != nil {
		return err
	}
	v.Former = decideFormer(before, v)
	s, err := v.seal(*b.n.Sealing, b.n.State.ClusterID)
	if err != nil {
		return err
	}
	value, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("encode the settings of backups: %w", err)
	}
	key := b.key(KeyStored)
	same := []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", rev)}
	_, done, err := cluster.Swap(ctx, b.n.Etcd, cluster.SwapWithin, same, clientv3.OpPut(key, string(value)))
	if err != nil {
		return fmt.Errorf("store the settings of backups: %w", err)
	}
	if !done {
		return cluster.Refusal(cluster.CodeConflict, "somebody else has just changed the backups: look at pgha backup, and repeat")
	}
	b.n.Wake()
	return nil
}

func (b *Backups) key(name string) string {
	return cluster.NewStore(nil, b.n.State.ClusterID).Prefix() + name
}

// Settings say where backups go; on is false while there are none.
func (b *Backups) Settings() (s Settings, secrets Secrets, on bool) {
	v, _ := b.stored.get()
	return v.Settings, v.Secrets, v.On
}

// KeyEnds is when the key of the store ends; zero for one that does not, or does not say it.
func (b *Backups) KeyEnds() time.Time {
	_, secrets, on := b.Settings()
	if !on {
		return time.Time{}
	}
	return secrets.Key.Ends()
}

// ArchiveCommand is what PostgreSQL has to keep its WAL with; "" while backups are off. It
// is there before anything else is: WAL that cannot be stored yet is kept on the disk.
// parameters are those of the cluster's settings.
func (b *Backups) ArchiveCommand(parameters map[string]string) string {
	switch v, _ := b.stored.get(); {
	case !v.On, v.Default && anotherTool(parameters):
		return ""
	case v.Paused:
		return patroni.ArchiveNothing
	}
	return pgbackrest.PushCommand(b.n.Paths.BackupConf())
}
