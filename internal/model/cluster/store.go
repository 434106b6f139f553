package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	mvccpb "go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Root is the prefix of everything that pgha itself keeps in etcd.
const Root = "/pgha/"

// AbandonAfter is how long a join may stay unfinished before it counts as
// abandoned.
const AbandonAfter = 15 * time.Minute

const (
	keyIdentity = "identity"
	keyConfig   = "config"
	keySecrets  = "secrets"
	keyCAKey    = "ca-key"
	dirMembers  = "members/"
	dirTokens   = "tokens/"
)

// Store reads and writes the cluster's part of etcd. All reads are
// linearizable, but for those of a [Store.View]; every method fails with the context or when etcd has no quorum.
// It is safe for concurrent use.
type Store struct {
	Reader
	c *clientv3.Client
}

// Reader reads the cluster's part of etcd, or what was read of it at once.
type Reader struct {
	r       source
	id      string
	prefix  string
	sealing *SealingKey
}

// NewStore returns the store of the cluster with this id (a UUID).
func NewStore(c *clientv3.Client, clusterID string) *Store {
	return &Store{Reader: Reader{r: c, id: clusterID, prefix: Root + clusterID + "/"}, c: c}
}

// WithKey returns the same store with the data nodes' key: it vouches for the
// data nodes and tokens that it writes, and believes no others. nil is no key.
func (s *Store) WithKey(k *SealingKey) *Store {
	with := *s
	with.sealing = k
	return &with
}

// Prefix is the common prefix of this cluster's keys, with a slash at its end.
func (s *Reader) Prefix() string { return s.prefix }

func (s *Reader) key(k string) string          { return s.prefix + k }
func (s *Reader) memberKey(name string) string { return s.prefix + dirMembers + name }
func (s *Reader) tokenKey(id string) string    { return s.prefix + dirTokens + id }

// Create writes a new cluster in one transaction: identity, settings, the
// first member and the sealed values. When the same identity is there already
// it changes nothing and succeeds. [ErrOtherCluster] when etcd holds another
// cluster; both are named.
func (s *Store) Create(ctx context.Context, id Identity, self Member, set Settings, sealedSecrets, sealedCAKey []byte) error {
	if err := id.Validate(); err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	if id.ID != s.id {
		return refuse(CodeOtherCluster, "create cluster: the identity is of cluster %s, the store of cluster %s", id.ID, s.id)
	}
	if err := self.Validate(); err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	if err := set.Validate(); err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	if len(sealedSecrets) == 0 || len(sealedCAKey) == 0 {
		return fmt.Errorf("create cluster: the sealed secrets or the sealed CA key are missing")
	}
	self, err := s.vouched(self)
	if err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	idJSON, setJSON, selfJSON, err := encode3(id, set, self)
	if err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	// A comparison over the whole range holds only while the range is empty.
	resp, err := s.c.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(Root).WithPrefix(), "=", 0)).
		Then(
			clientv3.OpPut(s.key(keyIdentity), idJSON),
			clientv3.OpPut(s.key(keyConfig), setJSON),
			clientv3.OpPut(s.memberKey(self.Name), selfJSON),
			clientv3.OpPut(s.key(keySecrets), string(sealedSecrets)),
			clientv3.OpPut(s.key(keyCAKey), string(sealedCAKey)),
		).
		Else(clientv3.OpGet(Root, clientv3.WithPrefix())).
		Commit()
	if err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	if resp.Succeeded {
		return nil
	}
	return sameCluster(id, resp.Responses[0].GetResponseRange().Kvs)
}

// sameCluster says whether what etcd holds already is the cluster to create.
func sameCluster(want Identity, kvs []*mvccpb.KeyValue) error {
	for _, kv := range kvs {
		if !strings.HasSuffix(string(kv.Key), "/"+keyIdentity) {
			continue
		}
		var have Identity
		if err := json.Unmarshal(kv.Value, &have); err != nil {
			return fmt.Errorf("read identity %s: %w", kv.Key, err)
		}
		if have.ID != want.ID || have.Name != want.Name {
			return refuse(CodeOtherCluster, "etcd holds cluster %s (%s), not %s (%s): a node belongs to one cluster for its life; reset it to use it for another",
				have.Name, have.ID, want.Name, want.ID)
		}
		return nil
	}
	return refuse(CodeOtherCluster, "etcd holds keys under %s but no cluster identity, not cluster %s (%s)", Root, want.Name, want.ID)
}

func encode3(a, b, c any) (string, string, string, error) {
	var out [3]string
	for i, v := range []any{a, b, c} {
		data, err := json.Marshal(v)
		if err != nil {
			return "", "", "", err
		}
		out[i] = string(data)
	}
	return out[0], out[1], out[2], nil
}

// get decodes the JSON value of a key and returns its revision; ok is false
// when the key does not exist.
func (s *Reader) get(ctx context.Context, key string, v any) (rev int64, ok bool, err error) {
	resp, err := s.r.Get(ctx, key)
	if err != nil {
		return 0, false, err
	}
	if len(resp.Kvs) == 0 {
		return 0, false, nil
	}
	if err := json.Unmarshal(resp.Kvs[0].Value, v); err != nil {
		return 0, false, fmt.Errorf("decode %s: %w", key, err)
	}
	return resp.Kvs[0].ModRevision, true, nil
}

// put writes v when the key is still at rev (0: when it does not exist).
func (s *Store) put(ctx context.Context, key string, v any, rev int64) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = s.swap(ctx, at(key, rev), clientv3.OpPut(key, string(data)))
	return err
}

// at holds while a key is at this revision (0: while it does not exist).
func at(key string, rev int64) []clientv3.Cmp {
	return []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", rev)}
}

func conflict(key string) error {
	return refuse(CodeConflict, "%s was changed by someone else in between: read it again and repeat", key)
}

// Identity returns the stored identity; [ErrNoCluster] when there is none.
func (s *Reader) Identity(ctx context.Context) (Identity, error) {
	var id Identity
	_, ok, err := s.get(ctx, s.key(keyIdentity), &id)
	if err != nil {
		return Identity{}, fmt.Errorf("read identity: %w", err)
	}
	if !ok {
		return Identity{}, s.noCluster()
	}
	return id, nil
}

func (s *Reader) noCluster() error {
	return refuse(CodeNoCluster, "etcd does not hold cluster %s", s.id)
}

// Members returns the roster in the order of names, and the etcd revision at
// which it was read.
func (s *Reader) Members(ctx context.Context) ([]Member, int64, error) {
	resp, err := s.r.Get(ctx, s.key(dirMembers), clientv3.WithPrefix())
	if err != nil {
		return nil, 0, fmt.Errorf("read node list: %w", err)
	}
	ms, err := s.decodeMembers(resp.Kvs)
	if err != nil {
		return nil, 0, fmt.Errorf("read node list: %w", err)
	}
	return ms, resp.Header.Revision, nil
}

func (s *Reader) decodeMembers(kvs []*mvccpb.KeyValue) ([]Member, error) {
	out := make([]Member, 0, len(kvs))
	for _, kv := range kvs {
		var m Member
		if err := json.Unmarshal(kv.Value, &m); err != nil {
			return nil, fmt.Errorf("decode %s: %w", kv.Key, err)
		}
		m.Rev = kv.ModRevision
		out = append(out, s.believed(m))
	}
	slices.SortFunc(out, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// PutMember writes m when the roster still has its entry as m.Rev says: 0
// makes a new entry only, another value replaces just that revision.
// [ErrConflict] otherwise. See [Store.UpdateMember] for read, change, write.
func (s *Store) PutMember(ctx context.Context, m Member) error {
	if err := m.Validate(); err != nil {
		return fmt.Errorf("write member %s: %w", m.Name, err)
	}
	m, err := s.vouched(m)
	if err == nil {
		err = s.put(ctx, s.memberKey(m.Name), m, m.Rev)
	}
	if err != nil {
		return fmt.Errorf("write member %s: %w", m.Name, err)
	}
	return nil
}

// UpdateMember reads the entry of name, lets change alter it and writes it
// back, again and again while others write in between. A member that is Unproven
// comes with the role that is stored, and stays as it is unless change says who it
// is by [Member.Confirm]. Nothing is written when
// change fails. [ErrNoMember] when the roster has no such name.
func (s *Store) UpdateMember(ctx context.Context, name string, change func(*Member) error) error {
	for {
		var m Member
		rev, ok, err := s.get(ctx, s.memberKey(name), &m)
		if err != nil {
			return fmt.Errorf("update member %s: %w", name, err)
		}
		if !ok {
			return noMember(name)
		}
		m.Rev = rev
		role := m.Role
		if m = s.believed(m); m.Unproven {
			m.Role = role // what is said without a proof is neither made true nor taken back by the way
		}
		if err := change(&m); err != nil {
			return fmt.Errorf("update member %s: %w", name, err)
		}
		if m.Name != name {
			return fmt.Errorf("update member %s: its name cannot change (to %s)", name, m.Name)
		}
		if err := m.Validate(); err != nil {
			return fmt.Errorf("update member %s: %w", name, err)
		}
		if !m.Unproven {
			if m, err = s.vouched(m); err != nil {
				return fmt.Errorf("update member %s: %w", name, err)
			}
		}
		err = s.put(ctx, s.memberKey(name), m, rev)
		if err == nil {
			return nil
		}
		if !isCode(err, CodeConflict) {
			return fmt.Errorf("update member %s: %w", name, err)
		}
	}
}

func noMember(name string) error {
	return refuse(CodeNoMember, "the cluster has no member %q", name)
}

// AbandonedJoins returns the members whose join has stood unfinished for more
// than [AbandonAfter]. The caller makes sure that the etcd member of each
// never started, takes it out of etcd and then calls [Store.TakeOut].
func (s *Store) AbandonedJoins(ctx context.Context, now time.Time) ([]Member, error) {
	ms, _, err := s.Members(ctx)
	if err != nil {
		return nil, fmt.Errorf("list abandoned joins: %w", err)
	}
	return slices.DeleteFunc(ms, func(m Member) bool {
		return m.State != StateJoining || now.Sub(m.JoinedAt) <= AbandonAfter
	}), nil
}

// Settings returns the cluster-wide settings and the revision to pass to
// [Store.PutSettings]. [ErrNoCluster] when there are none.
func (s *Reader) Settings(ctx context.Context) (Settings, int64, error) {
	var set Settings
	rev, ok, err := s.get(ctx, s.key(keyConfig), &set)
	if err != nil {
		return Settings{}, 0, fmt.Errorf("read settings: %w", err)
	}
	if !ok {
		return Settings{}, 0, s.noCluster()
	}
	return set, rev, nil
}

// PutSettings replaces the settings that [Store.Settings] returned with rev;
// [ErrConflict] when they have changed since.
func (s *Store) PutSettings(ctx context.Context, set Settings, rev int64) error {
	if err := set.Validate(); err != nil {
		return fmt.Errorf("write settings: %w", err)
	}
	if rev == 0 {
		return fmt.Errorf("write settings: %w", s.noCluster())
	}
	if err := s.put(ctx, s.key(keyConfig), set, rev); err != nil {
		return fmt.Errorf("write settings: %w", err)
	}
	return nil
}

// SealedSecrets returns the sealed [Secrets]; see [OpenSecrets].
func (s *Reader) SealedSecrets(ctx context.Context) ([]byte, error) {
	return s.sealed(ctx, keySecrets)
}

// SealedCAKey returns the CA's sealed private key; see [OpenCAKey].
func (s *Reader) SealedCAKey(ctx context.Context) ([]byte, error) {
	return s.sealed(ctx, keyCAKey)
}

func (s *Reader) sealed(ctx context.Context, k string) ([]byte, error) {
	resp, err := s.r.Get(ctx, s.key(k))
	if err != nil {
		return nil, fmt.Errorf("read sealed %s: %w", k, err)
	}
	if len(resp.Kvs) == 0 {
		return nil, s.noCluster()
	}
	return resp.Kvs[0].Value, nil
}
