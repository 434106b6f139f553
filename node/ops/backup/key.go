package backup

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"pgha/api"
	"pgha/cluster"
	"pgha/config"
	"pgha/internal/fsx"
	"pgha/internal/host"
	"pgha/node/standing"
	"pgha/pgbackrest"
)

// RecoveryKey is all that is needed to bring back a cluster whose hosts are lost.
type RecoveryKey struct {
	Store     string  `json:"store"`
	ClusterID string  `json:"cluster"`
	Secrets   Secrets `json:"secrets"`
	// State opens what stands beside the backups. The passphrase of the repository does not:
	// PostgreSQL's user has that, and must not get at the cluster's CA.
	State []byte `json:"state"`
}

// keyPrefix begins a recovery key. The number grows when older versions could not read it.
const keyPrefix = "pgharecovery1_"

// maxPieces is into how many a key may be broken: more than there are in lines of 20 letters.
const maxPieces = 100

// keyEncoding has letters and digits only: a double click selects the whole key.
var keyEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// String is the key as one word, with a checksum that finds what was mistyped.
func (k RecoveryKey) String() string {
	data, _ := json.Marshal(k) // texts alone
	return keyPrefix + keyEncoding.EncodeToString(binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data)))
}

// ParseRecoveryKey finds a key in a text, which may have other lines. It repeats nothing of
// it in an error.
func ParseRecoveryKey(text string) (k RecoveryKey, err error) {
	refuse := func(text string) (RecoveryKey, error) {
		return RecoveryKey{}, cluster.Refusal(cluster.CodeBadRequest, "%s", text)
	}
	words := strings.Fields(text)
	i := slices.IndexFunc(words, func(w string) bool { return strings.HasPrefix(w, "pgharecovery") })
	if i < 0 {
		return refuse("this is no recovery key: one begins with " + keyPrefix + ", as pgha backup key has printed it")
	}
	if !strings.HasPrefix(words[i], keyPrefix) {
		return refuse("the recovery key is of another version of pgha: install that one here, or a later one")
	}
	// Terminals and mail programs break it: what follows belongs to it until the checksum fits.
	for end := i + 1; end <= min(i+maxPieces, len(words)); end++ {
		data, err := keyEncoding.DecodeString(strings.TrimPrefix(strings.Join(words[i:end], ""), keyPrefix))
		if sum := len(data) - 4; err == nil && sum > 0 && binary.BigEndian.Uint32(data[sum:]) == crc32.ChecksumIEEE(data[:sum]) && json.Unmarshal(data[:sum], &k) == nil {
			return k, nil
		}
	}
	return refuse("the recovery key is incomplete or mistyped: copy it again, from " + keyPrefix + " to its end")
}

// Open gives what reads the store on a host that is no node yet, and the number of the
// repository. Its files are in dir, which user can reach; data is where a database goes.
func (k RecoveryKey) Open(dir, data string, user *syscall.Credential) (pgbackrest.Runner, int, error) {
	store, err := pgbackrest.ParseStore(k.Store)
	if err != nil {
		return pgbackrest.Runner{}, 0, err
	}
	if store.CA != "" {
		if _, err := os.Stat(store.CA); err != nil {
			return pgbackrest.Runner{}, 0, cluster.Refusal(cluster.CodeConflict, "the store's certificate is checked with %s, which is not on this host: put it there, as it was on the lost ones", store.CA)
		}
	}
	if st, err := os.Stat(store.Path); store.Kind == pgbackrest.Directory && (err != nil || !st.IsDir()) {
		return pgbackrest.Runner{}, 0, cluster.Refusal(cluster.CodeConflict, "there is no directory %s, in which the backups are: mount it here first", store.Path)
	}
	locks := filepath.Join(dir, "locks")
	text, err := pgbackrest.Config{
		Repos:   []pgbackrest.Repo{{Number: storeNumber, Store: store, ID: k.ClusterID, Passphrase: k.Secrets.Passphrase, Key: k.Secrets.Key, KeepDays: maxKeep}},
		DataDir: data, SocketDir: dir, Port: config.Default().Ports.Postgres, LockDir: locks, Processes: host.CPUs(),
	}.Render()
	if err != nil {
		return pgbackrest.Runner{}, 0, err
	}
	path := filepath.Join(dir, "pgbackrest.conf")
	err = errors.Join(fsx.MakeDir(locks, 0o700, int(user.Uid), int(user.Gid)), fsx.WriteFile(path, []byte(text), 0o640, 0, int(user.Gid)))
	return pgbackrest.Runner{Config: path, User: user}, storeNumber, err
}

// Kept is what stands beside a backup of a cluster that may be lost.
type Kept struct {
	// SegmentSize is that of the WAL files.
	SegmentSize uint64 `json:"wal_segment_size"`
	State       []byte `json:"state"` // [Host.State]'s
	// Generation is whose backup it is, without its former members.
	Generation standing.Generation `json:"generation"`
}

// keptName is the file's, and what it is sealed as.
const keptName = "pgha-cluster"

// stateKey is the key by which the state is sealed. It follows from that of the data nodes,
// which is in no store.
func (b *Backups) stateKey() ([]byte, error) {
	key, err := hkdf.Key(sha256.New, b.n.Sealing[:], nil, keptName, len(cluster.SealingKey{}))
	if err != nil {
		return nil, fmt.Errorf("make the key of the cluster's state: %w", err)
	}
	return key, nil
}

// attacher keeps files beside backups. [pgbackrest.Runner] does.
type attacher interface {
	Attach(ctx context.Context, repo int, backup, name string, data []byte) error
	Attached(ctx context.Context, repo int, backup, name string) ([]byte, error)
}

// keepState puts the cluster's state, as it is now, beside a backup.
func (b *Backups) keepState(ctx context.Context, engine Engine, repo int, label string) error {
	store, ok := engine.(attacher)
	if !ok || b.host.State == nil {
		return nil
	}
	state, err := b.host.State(ctx)
	if err != nil {
		return err
	}
	g := b.host.Generation()
	g.Former = nil
	plain, err := json.Marshal(Kept{segmentSize(b.n.Config.Postgres.DataDir), state, g})
	if err != nil {
		return fmt.Errorf("encode the cluster's state: %w", err)
	}
	raw, err := b.stateKey()
	if err != nil {
		return err
	}
	data, err := cluster.Seal(cluster.SealingKey(raw), b.n.State.ClusterID, keptName, plain)
	if err != nil {
		return err
	}
	return refused(store.Attach(ctx, repo, label, keptName, data))
}

// Kept reads the newest state that is beside one of the backups.
func (k RecoveryKey) Kept(ctx context.Context, store attacher, repo int, backups []pgbackrest.Backup) (out Kept, err error) {
	key, err := cluster.SealingKeyFrom(k.State)
	if err != nil {
		return out, err
	}
	for _, made := range slices.Backward(backups) {
		data, err := store.Attached(ctx, repo, made.Label, keptName)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return out, err
		}
		plain, err := cluster.Open(key, k.ClusterID, keptName, data)
		if err != nil {
			return out, fmt.Errorf("the cluster's state beside the backup %s: %w", made.Label, err)
		}
		if err := json.Unmarshal(plain, &out); err != nil {
			return out, fmt.Errorf("the cluster's state beside the backup %s is of another version of pgha", made.Label)
		}
		return out, nil
	}
	return out, errNotKept
}

// Renew has a cluster that comes back open its store with the key that k has now: in the
// settings that it has left, which sealing opens, is that of before. They are written for the
// first start, which begins with them (package recovery). gid is PostgreSQL's.
func (k RecoveryKey) Renew(ctx context.Context, paths config.Paths, left *cluster.Reader, sealing cluster.SealingKey, gid int) error {
	var s sealed
	_, known, err := left.Value(ctx, KeyStored, &s)
	if err != nil || !known {
		return err
	}
	v, err := s.open(sealing, k.ClusterID)
	if err != nil || v.Settings.Store != k.Store {
		return err
	}
	v.Secrets.Key, v.KeyShown = k.Secrets.Key, time.Time{} // the recovery key is another one
	if s, err = v.seal(sealing, k.ClusterID); err != nil {
		return err
	}
	return errors.Join(fsx.MakeDir(paths.Backup(), 0o750, 0, gid), fsx.WriteJSON(paths.BackupSettings(), s, 0o600))
}

// errNotKept says that there is nothing of the cluster's state beside the backups.
var errNotKept = cluster.Refusal(cluster.CodeConflict, "the store has backups of the database, and none of the cluster's settings and keys: restore the database with pgBackRest, and take it over with pgha init --adopt DIR")

// compare looks whose the newest backup is: a cluster that was begun anew from its backups,
// as all its hosts were taken for lost, is known to those hosts by the store alone. Where
// it is of the past, the present state takes the place of what is kept there.
func (b *Backups) compare(ctx context.Context, engine Engine, repo int, backups []pgbackrest.Backup) error {
	store, ok := engine.(attacher)
	if !ok || b.host.Heard == nil || b.host.Generation().Number == 0 || len(backups) == 0 {
		return nil
	}
	key, err := b.stateKey()
	if err != nil {
		return err
	}
	kept, err := RecoveryKey{ClusterID: b.n.State.ClusterID, State: key}.Kept(ctx, store, repo, backups)
	if errors.Is(err, errNotKept) || err == nil && b.host.Heard(kept.Generation) {
		return b.keepState(ctx, engine, repo, backups[len(backups)-1].Label)
	}
	return err
}

// showKey gives the recovery key, and sees to it that it is good for all that there is now.
func (b *Backups) showKey(ctx context.Context) (out api.BackupKey, err error) {
	if err := b.n.NotOnWitness("has no key to the store"); err != nil {
		return out, err
	}
	if _, err := b.n.Store(); err != nil {
		return out, err // what is in memory may be old
	}
	v, rev := b.stored.get()
	if !v.On {
		return out, cluster.Refusal(cluster.CodeConflict, "backups are off, and there is nothing that a key could bring back: pgha backup on STORE")
	}
	if v.Settings.Store == "" {
		return out, cluster.Refusal(cluster.CodeConflict, "the backups are on the disks of the data nodes alone, and are lost with them: keep them elsewhere too, with pgha backup on STORE")
	}
	state, err := b.stateKey()
	if err != nil {
		return out, err
	}
	out = api.BackupKey{
		Key:     RecoveryKey{v.Settings.Store, b.n.State.ClusterID, v.Secrets, state}.String(),
		Cluster: b.n.State.ClusterName, ClusterID: b.n.State.ClusterID, Store: v.Settings.Store,
	}
	if err := b.renewState(ctx); err != nil {
		out.Problem = err.Error()
	}
	v.KeyShown = time.Now().UTC().Truncate(time.Second)
	if err := b.put(ctx, v, rev); err != nil {
		return api.BackupKey{}, err
	}
	if w := b.n.World().Backups; w != nil {
		seen := *w
		seen.KeyShown = v.KeyShown
		b.show(ctx, seen)
	}
	b.n.Event(api.EventSecrets, "", api.ActorPgha, "the recovery key of the backups was shown on %s", b.n.Config.Name)
	return out, nil
}

// renewState puts the cluster's present state beside the newest backup.
func (b *Backups) renewState(ctx context.Context) error {
	engine, repo := b.host.Engine()
	if engine == nil {
		return errors.New("backups are off on this node")
	}
	info, err := read(ctx, engine, repo)
	if err != nil {
		return err
	}
	if len(info.Backups) == 0 {
		return errors.New("there is no backup yet: pgha backup now")
	}
	return b.keepState(ctx, engine, repo, info.Backups[len(info.Backups)-1].Label)
}
