package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// dirFormer is the key prefix of former members.
const dirFormer = "former/"

const maxFormerMembers = 64

// FormerMember records a node's removal from the cluster. A node that was down at the time learns of its removal from this record
// when it returns, and the firewalls admit its address so that it can ask.
//
// The record describes one incarnation of a node: a host with the same name may have joined since. The etcd member ID is never
// reused and distinguishes incarnations; see [FindFormerMember].
type FormerMember struct {
	Name      string     `json:"name"`
	Addr      netip.Addr `json:"addr"`
	Role      NodeRole   `json:"role"`
	MemberID  uint64     `json:"member_id,string"` // etcd member ID; 0 if none
	RemovedAt time.Time  `json:"removed_at"`
	By        string     `json:"by"`  // such as "root@n1"
	Why       string     `json:"why"` // such as "removed", "replaced", "left"
}

func (s *Store) formerKey(f FormerMember) string {
	return fmt.Sprintf("%s%s%s-%x", s.prefix, dirFormer, f.Name, f.MemberID)
}

func (s *Store) putFormerOp(f FormerMember) (clientv3.Op, error) {
	f.RemovedAt = normalizeTime(f.RemovedAt)
	data, err := json.Marshal(f)
	if err != nil {
		return clientv3.Op{}, fmt.Errorf("encode former member %s: %w", f.Name, err)
	}
	return clientv3.OpPut(s.formerKey(f), string(data)), nil
}

// PutFormerMember records a removal and deletes the oldest records beyond a limit. Call it only once the node cannot return on
// its own: a node that learns of the record stops permanently.
func (s *Store) PutFormerMember(ctx context.Context, f FormerMember) error {
	op, err := s.putFormerOp(f)
	if err == nil {
		_, err = s.c.Do(ctx, op)
	}
	if err != nil {
		return fmt.Errorf("record former member %s: %w", f.Name, err)
	}
	return s.pruneFormerMembers(ctx)
}

// RetireMember deletes m from the member list and records f, in one transaction. The etcd member must already have been removed.
// It returns [ErrConflict] and changes nothing if m has changed since it was read. If m is not on the list (Rev 0), only f is
// written.
func (s *Store) RetireMember(ctx context.Context, m Member, f FormerMember) error {
	op, err := s.putFormerOp(f)
	if err != nil {
		return err
	}
	ops := []clientv3.Op{op}
	key := s.memberKey(f.Name)
	if m.Rev != 0 {
		ops = append(ops, clientv3.OpDelete(key))
	}
	if _, err := s.compareAndSwap(ctx, atRevision(key, m.Rev), ops...); err != nil {
		return fmt.Errorf("remove member %s: %w", f.Name, err)
	}
	return s.pruneFormerMembers(ctx)
}

// FormerMembers returns the former members, most recently removed first.
func (r *Reader) FormerMembers(ctx context.Context) ([]FormerMember, error) {
	resp, err := r.r.Get(ctx, r.key(dirFormer), clientv3.WithPrefix())
	if err != nil {
		return nil, fmt.Errorf("read former members: %w", err)
	}
	out, err := decodeValues[FormerMember](resp.Kvs)
	if err != nil {
		return nil, fmt.Errorf("read former members: %w", err)
	}
	slices.SortStableFunc(out, func(a, b FormerMember) int { return b.RemovedAt.Compare(a.RemovedAt) })
	return out, nil
}

func (s *Store) pruneFormerMembers(ctx context.Context) error {
	all, err := s.FormerMembers(ctx)
	if err != nil || len(all) <= maxFormerMembers {
		return err
	}
	var ops []clientv3.Op
	for _, f := range all[maxFormerMembers:] {
		ops = append(ops, clientv3.OpDelete(s.formerKey(f)))
	}
	if _, err := s.c.Txn(ctx).Then(ops...).Commit(); err != nil {
		return fmt.Errorf("delete the oldest records of former members: %w", err)
	}
	return nil
}

// FindFormerMember returns the removal record with the given node name and etcd member ID. For a node that no longer knows its ID
// (id 0), it returns the latest record with that name.
func FindFormerMember(former []FormerMember, name string, id uint64) (FormerMember, bool) {
	for _, f := range former { // newest first
		if f.Name == name && (id == 0 || f.MemberID == id) {
			return f, true
		}
	}
	return FormerMember{}, false
}
