package cluster

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// joinView is the state that a join depends on, read at one etcd revision.
type joinView struct {
	rev                              int64
	token                            tokenRecord
	found                            bool
	members                          []Member
	settings                         Settings
	encryptedSecrets, encryptedCAKey []byte
}

func (s *Store) readJoinView(ctx context.Context, tokenID string) (joinView, error) {
	if b, err := hex.DecodeString(tokenID); err != nil || len(b) != tokenIDLen {
		return joinView{}, nil // malformed ID: no such token
	}
	resp, err := s.c.Txn(ctx).Then(
		clientv3.OpGet(s.tokenKey(tokenID)),
		clientv3.OpGet(s.key(dirMembers), clientv3.WithPrefix()),
		clientv3.OpGet(s.key(keySecrets)),
		clientv3.OpGet(s.key(keyCAKey)),
	).Commit()
	if err != nil {
		return joinView{}, fmt.Errorf("read member list and token: %w", err)
	}
	v := joinView{rev: resp.Header.Revision}
	if kvs := resp.Responses[0].GetResponseRange().Kvs; len(kvs) > 0 {
		if err := json.Unmarshal(kvs[0].Value, &v.token); err != nil {
			return joinView{}, fmt.Errorf("decode token %s: %w", tokenID, err)
		}
		v.token.rev, v.found = kvs[0].ModRevision, true
	}
	v.members, err = s.decodeMembers(resp.Responses[1].GetResponseRange().Kvs)
	if err != nil {
		return joinView{}, fmt.Errorf("read member list: %w", err)
	}
	for i, value := range []*[]byte{&v.encryptedSecrets, &v.encryptedCAKey} {
		kvs := resp.Responses[2+i].GetResponseRange().Kvs
		if len(kvs) == 0 {
			return joinView{}, s.noClusterError()
		}
		*value = kvs[0].Value
	}
	v.settings, _, err = s.Settings(ctx)
	return v, err
}

// admit writes self and, for a new member (Rev 0), consumes the token. It returns false if the token or any member has changed
// since v was read. A retried join refreshes JoinedAt, so that it is not removed as abandoned.
func (s *Store) admit(ctx context.Context, v joinView, self Member, now time.Time) (bool, error) {
	self, err := s.signMember(self)
	if err != nil {
		return false, fmt.Errorf("sign the entry of member %s: %w", self.Name, err)
	}
	data, err := json.Marshal(self)
	if err != nil {
		return false, fmt.Errorf("encode member %s: %w", self.Name, err)
	}
	ops := []clientv3.Op{clientv3.OpPut(s.memberKey(self.Name), string(data))}
	if self.Rev == 0 {
		rec := v.token
		rec.UsedBy = append(slices.Clone(rec.UsedBy), tokenUse{Name: self.Name, At: normalizeTime(now)})
		data, err := json.Marshal(rec)
		if err != nil {
			return false, fmt.Errorf("encode token %s: %w", rec.ID, err)
		}
		ops = append(ops, clientv3.OpPut(s.tokenKey(rec.ID), string(data)))
	}
	_, err = s.compareAndSwap(ctx, []clientv3.Cmp{
		clientv3.Compare(clientv3.ModRevision(s.tokenKey(v.token.ID)), "=", v.token.rev),
		clientv3.Compare(clientv3.ModRevision(s.memberKey(self.Name)), "=", self.Rev),
		// Compare all members, because the address must still be free too.
		clientv3.Compare(clientv3.ModRevision(s.key(dirMembers)).WithPrefix(), "<", v.rev+1),
	}, ops...)
	switch {
	case errors.Is(err, ErrConflict):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("write member %s: %w", self.Name, err)
	}
	return true, nil
}
