package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	mvccpb "go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pgha/internal/base/age"
	"pgha/internal/base/poll"
)

// Root is the prefix of all of pgha's own etcd keys.
const Root = "/pgha/"

// AbandonedJoinTimeout is how long a join may stay unfinished before it counts as abandoned.
const AbandonedJoinTimeout = 15 * time.Minute

const (
	keyIdentity = "identity"
	keyConfig   = "config"
	keySecrets  = "secrets"
	keyCAKey    = "ca-key"
	dirMembers  = "members/"
	dirTokens   = "tokens/"
)

// Store reads and writes the cluster's etcd keys. Reads are linearizable, except from a [Store.View]. Every method fails if its
// context is done or etcd has no quorum. It is safe for concurrent use.
type Store struct {
	Reader
	c *clientv3.Client
}

// Reader reads the cluster's keys from etcd or from an in-memory snapshot.
type Reader struct {
	r          kvGetter
	id         string
	prefix     string
	sealingKey *SealingKey
	accepted   func() *Settings // see WithAccepted
}

// NewStore returns the store of the cluster with this id (a UUID).
func NewStore(c *clientv3.Client, clusterID string) *Store {
	return &Store{Reader: Reader{r: c, id: clusterID, prefix: Root + clusterID + "/"}, c: c}
}

// WithKey returns a copy of the store that uses the sealing key k, which may be nil. With a key, the store signs the data node
// entries and tokens that it writes, and distrusts unsigned entries.
func (s *Store) WithKey(k *SealingKey) *Store {
	clone := *s
	clone.sealingKey = k
	return &clone
}

// Prefix returns the prefix of this cluster's keys, with a trailing slash.
func (r *Reader) Prefix() string { return r.prefix }

func (r *Reader) key(k string) string          { return r.prefix + k }
func (r *Reader) memberKey(name string) string { return r.prefix + dirMembers + name }
func (r *Reader) tokenKey(id string) string    { return r.prefix + dirTokens + id }

// Create writes a new cluster's identity, settings, first member and encrypted values in one transaction. It is a no-op if the
// same identity exists. If etcd holds another cluster, it returns [ErrOtherCluster] and names both.
func (s *Store) Create(ctx context.Context, id Identity, self Member, set Settings, encryptedSecrets, encryptedCAKey []byte) error {
	if err := id.Validate(); err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	if id.ID != s.id {
		return newError(CodeOtherCluster, "create cluster: the identity belongs to cluster %s, but the etcd store to cluster %s", id.ID, s.id)
	}
	if err := cmp.Or(self.Validate(), set.Validate()); err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	if len(encryptedSecrets) == 0 || len(encryptedCAKey) == 0 {
		return fmt.Errorf("create cluster: the encrypted secrets or the encrypted CA key are missing")
	}
	self, err := s.signMember(self)
	if err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	idJSON, idErr := json.Marshal(id)
	settingsWrites, setErr := s.settingsWrites(set)
	selfJSON, selfErr := json.Marshal(self)
	if err := errors.Join(idErr, setErr, selfErr); err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	// This comparison succeeds only if the range is empty.
	resp, err := s.c.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(Root).WithPrefix(), "=", 0)).
		Then(
			clientv3.OpPut(s.key(keyIdentity), string(idJSON)),
			clientv3.OpTxn(nil, settingsWrites, nil),
			clientv3.OpPut(s.memberKey(self.Name), string(selfJSON)),
			clientv3.OpPut(s.key(keySecrets), string(encryptedSecrets)),
			clientv3.OpPut(s.key(keyCAKey), string(encryptedCAKey)),
		).
		Else(clientv3.OpGet(Root, clientv3.WithPrefix())).
		Commit()
	if err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	if resp.Succeeded {
		return nil
	}
	return checkSameCluster(id, resp.Responses[0].GetResponseRange().Kvs)
}

// checkSameCluster returns an error unless the existing keys belong to the cluster want.
func checkSameCluster(want Identity, kvs []*mvccpb.KeyValue) error {
	for _, kv := range kvs {
		if !strings.HasSuffix(string(kv.Key), "/"+keyIdentity) {
			continue
		}
		var have Identity
		if err := json.Unmarshal(kv.Value, &have); err != nil {
			return fmt.Errorf("read identity %s: %w", kv.Key, err)
		}
		if have.ID != want.ID || have.Name != want.Name {
			return newError(CodeOtherCluster, "etcd contains cluster %s (%s), not %s (%s): a node belongs to only one cluster; "+
				"reset the node to use it in another",
				have.Name, have.ID, want.Name, want.ID)
		}
		return nil
	}
	return newError(CodeOtherCluster, "etcd contains keys under %s but no cluster identity; expected cluster %s (%s)",
		Root, want.Name, want.ID)
}

// get decodes the JSON value of a key and returns its revision; ok is false
// when the key does not exist.
func (r *Reader) get(ctx context.Context, key string, v any) (rev int64, ok bool, err error) {
	resp, err := r.r.Get(ctx, key)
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

// decodeValues decodes the JSON values of kvs, in the same order.
func decodeValues[T any](kvs []*mvccpb.KeyValue) ([]T, error) {
	out := make([]T, len(kvs))
	for i, kv := range kvs {
		if err := json.Unmarshal(kv.Value, &out[i]); err != nil {
			return nil, fmt.Errorf("decode %s: %w", kv.Key, err)
		}
	}
	return out, nil
}

// put writes v when the key is still at rev (0: when it does not exist).
func (s *Store) put(ctx context.Context, key string, v any, rev int64) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = s.compareAndSwap(ctx, atRevision(key, rev), clientv3.OpPut(key, string(data)))
	return err
}

// atRevision returns the condition that key is at revision rev, or does not exist if rev is 0.
func atRevision(key string, rev int64) []clientv3.Cmp {
	return []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", rev)}
}

// Identity returns the stored identity; [CodeNoCluster] when there is none.
func (r *Reader) Identity(ctx context.Context) (Identity, error) {
	var id Identity
	_, ok, err := r.get(ctx, r.key(keyIdentity), &id)
	if err != nil {
		return Identity{}, fmt.Errorf("read identity: %w", err)
	}
	if !ok {
		return Identity{}, r.noClusterError()
	}
	return id, nil
}

func (r *Reader) noClusterError() error {
	return newError(CodeNoCluster, "etcd has no data for cluster %s", r.id)
}

// Members returns the members sorted by name, and the etcd revision of the read.
func (r *Reader) Members(ctx context.Context) ([]Member, int64, error) {
	resp, err := r.r.Get(ctx, r.key(dirMembers), clientv3.WithPrefix())
	if err != nil {
		return nil, 0, fmt.Errorf("read member list: %w", err)
	}
	ms, err := r.decodeMembers(resp.Kvs)
	if err != nil {
		return nil, 0, fmt.Errorf("read member list: %w", err)
	}
	return ms, resp.Header.Revision, nil
}

func (r *Reader) decodeMembers(kvs []*mvccpb.KeyValue) ([]Member, error) {
	out := make([]Member, 0, len(kvs))
	for _, kv := range kvs {
		var m Member
		if err := json.Unmarshal(kv.Value, &m); err != nil {
			return nil, fmt.Errorf("decode %s: %w", kv.Key, err)
		}
		m.Rev = kv.ModRevision
		out = append(out, r.verifyMember(m))
	}
	slices.SortFunc(out, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// PutMember writes m if its entry is still at m.Rev, and returns [ErrConflict] otherwise. Rev 0 only creates an entry. See
// [Store.UpdateMember] for read-modify-write.
func (s *Store) PutMember(ctx context.Context, m Member) error {
	if err := m.Validate(); err != nil {
		return fmt.Errorf("write member %s: %w", m.Name, err)
	}
	m, err := s.signMember(m)
	if err == nil {
		err = s.put(ctx, s.memberKey(m.Name), m, m.Rev)
	}
	if err != nil {
		return fmt.Errorf("write member %s: %w", m.Name, err)
	}
	return nil
}

// UpdateMember applies change to the named member's entry and retries on conflicts. An Unproven member is passed with its stored
// role, and stays unproven unless change calls [Member.Confirm]. Nothing is written if change fails. It returns [ErrNoMember] for
// an unknown name.
func (s *Store) UpdateMember(ctx context.Context, name string, change func(*Member) error) error {
	for {
		var m Member
		rev, ok, err := s.get(ctx, s.memberKey(name), &m)
		if err != nil {
			return fmt.Errorf("update member %s: %w", name, err)
		}
		if !ok {
			return noMemberError(name)
		}
		m.Rev = rev
		role := m.Role
		if m = s.verifyMember(m); m.Unproven {
			m.Role = role // an unrelated update neither signs nor reverts the role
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
			if m, err = s.signMember(m); err != nil {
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

func noMemberError(name string) error {
	return newError(CodeNoMember, "the cluster has no member %q", name)
}

// AbandonedJoins returns the members whose join has been unfinished for more than [AbandonedJoinTimeout]. For each, the caller
// must verify that the etcd member never started, remove it from etcd, and then call [Store.RetireMember].
func (s *Store) AbandonedJoins(ctx context.Context, now time.Time) ([]Member, error) {
	ms, _, err := s.Members(ctx)
	if err != nil {
		return nil, fmt.Errorf("list abandoned joins: %w", err)
	}
	return slices.DeleteFunc(ms, func(m Member) bool {
		return m.State != StateJoining || age.Within(m.JoinedAt, now, AbandonedJoinTimeout)
	}), nil
}

// Settings returns the cluster-wide settings and their revision for [Store.PutSettings], or [CodeNoCluster].
func (r *Reader) Settings(ctx context.Context) (Settings, int64, error) {
	stored, err := r.StoredSettings(ctx)
	return stored.Settings, stored.Rev, err
}

// PutSettings replaces the settings that [Store.Settings] returned with rev. It returns [ErrConflict] if they have changed since.
func (s *Store) PutSettings(ctx context.Context, set Settings, rev int64) error {
	if err := set.Validate(); err != nil {
		return fmt.Errorf("write settings: %w", err)
	}
	if rev == 0 {
		return fmt.Errorf("write settings: %w", s.noClusterError())
	}
	writes, err := s.settingsWrites(set)
	if err != nil {
		return err
	}
	if _, err := s.compareAndSwap(ctx, atRevision(s.key(keyConfig), rev), writes...); err != nil {
		return fmt.Errorf("write settings: %w", err)
	}
	return nil
}

// EncryptedSecrets returns the encrypted [Secrets]; see [DecryptSecrets].
func (r *Reader) EncryptedSecrets(ctx context.Context) ([]byte, error) {
	return r.getEncrypted(ctx, keySecrets)
}

// EncryptedCAKey returns the CA's encrypted private key; see [DecryptCAKey].
func (r *Reader) EncryptedCAKey(ctx context.Context) ([]byte, error) {
	return r.getEncrypted(ctx, keyCAKey)
}

func (r *Reader) getEncrypted(ctx context.Context, k string) ([]byte, error) {
	resp, err := r.r.Get(ctx, r.key(k))
	if err != nil {
		return nil, fmt.Errorf("read encrypted %s: %w", k, err)
	}
	if len(resp.Kvs) == 0 {
		return nil, r.noClusterError()
	}
	return resp.Kvs[0].Value, nil
}

// SwapTimeout is how long most writes are retried while etcd elects a leader.
const SwapTimeout = 5 * time.Second

const swapRetryInterval = 200 * time.Millisecond

// CompareAndSwap runs ops in one transaction if conds hold. It retries transient errors until timeout, because etcd's leader may
// just have changed. ops[0] must be a put: if a retry finds that value already stored, only the response was lost. It returns the
// resulting value of that key and whether this call wrote it.
func CompareAndSwap(
	ctx context.Context, client func() (*clientv3.Client, error), timeout time.Duration, conds []clientv3.Cmp, ops ...clientv3.Op,
) (current *mvccpb.KeyValue, swapped bool, err error) {
	put := &mvccpb.KeyValue{Key: ops[0].KeyBytes(), Value: ops[0].ValueBytes()}
	for start, maybeApplied := time.Now(), false; ; {
		c, err := client()
		if err == nil {
			var r *clientv3.TxnResponse
			if r, err = c.Txn(ctx).If(conds...).Then(ops...).Else(clientv3.OpGet(string(put.Key))).Commit(); err == nil {
				if r.Succeeded {
					put.ModRevision = r.Header.Revision
					return put, true, nil
				}
				kvs := r.Responses[0].GetResponseRange().Kvs
				if len(kvs) == 0 {
					return &mvccpb.KeyValue{Key: put.Key}, false, nil
				}
				return kvs[0], maybeApplied && bytes.Equal(kvs[0].Value, put.Value), nil
			}
			maybeApplied = true
		}
		if !isTransient(err) || time.Since(start) > timeout || !poll.Sleep(ctx, swapRetryInterval) {
			return nil, false, err
		}
	}
}

func isTransient(err error) bool {
	if refusal, ok := errors.AsType[*Error](err); ok {
		return refusal.Code == CodeUnavailable
	}
	code := status.Code(err)
	if e := (rpctypes.EtcdError{}); errors.As(err, &e) {
		code = e.Code()
	}
	switch code {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Unknown:
		return !errors.Is(err, context.Canceled)
	}
	return false
}

// compareAndSwap calls [CompareAndSwap] with the store's client. It returns [ErrConflict] if conds do not hold.
func (s *Store) compareAndSwap(ctx context.Context, conds []clientv3.Cmp, ops ...clientv3.Op) (rev int64, err error) {
	current, swapped, err := CompareAndSwap(ctx, func() (*clientv3.Client, error) { return s.c, nil }, SwapTimeout, conds, ops...)
	switch {
	case err != nil:
		return 0, err
	case !swapped:
		return 0, newError(CodeConflict, "%s was changed concurrently: read it again and retry", ops[0].KeyBytes())
	}
	return current.ModRevision, nil
}
