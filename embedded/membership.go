package embedded

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 400 * time.Millisecond
	// moveLeaderTimeout bounds a leadership transfer, which normally takes 0.1 s.
	moveLeaderTimeout = 5 * time.Second
)

// AddLearner adds a learner with the given peer URL and returns it and all members. It is idempotent: an existing learner or
// voter is returned unchanged. While etcd refuses because members are unreachable or newly connected, or too many learners are
// waiting, it retries until ctx is done; the error then names that cause.
func (s *Server) AddLearner(ctx context.Context, peerURL string) (Member, []Member, error) {
	if _, err := parseURL(peerURL); err != nil {
		return Member{}, nil, fmt.Errorf("add learner: %w: %w", ErrConfig, err)
	}
	var members []Member
	err := s.retry(ctx, "add learner "+peerURL, func(ctx context.Context) error {
		resp, err := s.client.MemberAddAsLearner(ctx, []string{peerURL})
		if errors.Is(err, rpctypes.ErrMemberExist) || errors.Is(err, rpctypes.ErrPeerURLExist) {
			list, err := s.client.MemberList(ctx)
			if err != nil {
				return err
			}
			members = fromProto(list.Members)
			return nil
		}
		if err != nil {
			return err
		}
		members = fromProto(resp.Members)
		return nil
	})
	if err != nil {
		return Member{}, nil, err
	}
	i := slices.IndexFunc(members, func(m Member) bool { return m.PeerURL == peerURL })
	if i < 0 {
		return Member{}, nil, fmt.Errorf("add learner %s: it was removed concurrently", peerURL)
	}
	return members[i], members, nil
}

// Promote makes a learner a voter, retrying until the learner is in sync or ctx is done. It is a no-op for a voter. The caller
// must keep the number of voters odd (see DecideMembership and Apply).
func (s *Server) Promote(ctx context.Context, id uint64) error {
	return s.retry(ctx, "promote member "+memberIDString(id), func(ctx context.Context) error {
		_, err := s.client.MemberPromote(ctx, id)
		if errors.Is(err, rpctypes.ErrMemberNotLearner) {
			return nil
		}
		return err
	})
}

// Remove removes a member. It is idempotent. While the remaining members would have no quorum, it retries until ctx is done.
func (s *Server) Remove(ctx context.Context, id uint64) error {
	return s.retry(ctx, "remove member "+memberIDString(id), func(ctx context.Context) error {
		if err := s.checkRemoval(ctx, id); err != nil {
			return err
		}
		_, err := s.client.MemberRemove(ctx, id)
		if errors.Is(err, rpctypes.ErrMemberNotFound) {
			return nil
		}
		return err
	})
}

// Apply executes a decision of DecideMembership. Promotions run back to back, because between them the loss of either voter stops both.
func (s *Server) Apply(ctx context.Context, a MembershipAction) error {
	for _, id := range a.Promote {
		if err := s.Promote(ctx, id); err != nil {
			return err
		}
	}
	if a.Remove != 0 {
		return s.Remove(ctx, a.Remove)
	}
	return nil
}

// MoveLeader transfers leadership to the given voter and waits for it. Any member may call it. It fails if the target is not a
// voter, and with a context error if the target does not take over within seconds; the old leader then stays or an election
// follows. etcd polls ten times a second and misses a leadership that lasts less than that.
func (s *Server) MoveLeader(ctx context.Context, to uint64) error {
	if err := s.checkRunning(); err != nil {
		return fmt.Errorf("move etcd leader: %w", err)
	}
	lead := s.es.Lead()
	if lead == to {
		return nil
	}
	if lead == 0 {
		return fmt.Errorf("move etcd leader: etcd currently has no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, moveLeaderTimeout)
	defer cancel()
	if err := s.es.MoveLeader(ctx, lead, to); err != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("move etcd leader to %s: %w (%w)", memberIDString(to), err, ctx.Err())
		}
		return fmt.Errorf("move etcd leader to %s: %w", memberIDString(to), err)
	}
	return nil
}

// Defragment returns the database's free pages to the file system. The member serves no requests meanwhile, so defragment one
// member at a time, the leader last. It cannot be interrupted.
func (s *Server) Defragment(ctx context.Context) error {
	if err := s.checkRunning(); err != nil {
		return fmt.Errorf("defragment etcd: %w", err)
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("defragment etcd: %w", err)
	}
	s.defragMu.Lock()
	defer s.defragMu.Unlock()
	before := s.sizes()
	s.defragRunning.Store(true)
	err := s.es.Defragment()
	s.defragRunning.Store(false)
	if err != nil {
		return fmt.Errorf("defragment etcd: %w", err)
	}
	s.log.Info("etcd defragmented", "before_bytes", before.size, "after_bytes", s.sizes().size)
	return nil
}

var transientErrors = []error{
	errRemovalLosesQuorum, rpctypes.ErrUnhealthy, rpctypes.ErrMemberNotEnoughStarted, rpctypes.ErrTooManyLearners,
	rpctypes.ErrMemberLearnerNotReady, rpctypes.ErrNoLeader, rpctypes.ErrLeaderChanged, rpctypes.ErrNotLeader,
	rpctypes.ErrTimeout, rpctypes.ErrTimeoutDueToLeaderFail, rpctypes.ErrTimeoutDueToConnectionLost,
}

func isTransient(err error) bool {
	return isDropped(err) || slices.ContainsFunc(transientErrors, func(t error) bool { return errors.Is(err, t) })
}

// retry runs op until it succeeds or fails permanently, ctx is done, or the member stops.
func (s *Server) retry(ctx context.Context, action string, op func(context.Context) error) error {
	var lastErr error
	for {
		if err := s.checkRunning(); err != nil {
			return fmt.Errorf("%s: %w", action, err)
		}
		err := op(ctx)
		if errors.Is(err, rpctypes.ErrUnhealthy) {
			s.listeners.streams.closeOld() // etcd may count a connected peer as down
		}
		switch {
		case err == nil:
			return nil
		case isTransient(err):
			// An attempt interrupted by ctx does not show the real cause.
			if lastErr == nil || ctx.Err() == nil {
				lastErr = err
			}
		case ctx.Err() == nil:
			return fmt.Errorf("%s: %w", action, err)
		}
		select {
		case <-ctx.Done():
			if lastErr != nil {
				return fmt.Errorf("%s: %w (%w)", action, lastErr, ctx.Err())
			}
			return fmt.Errorf("%s: %w", action, ctx.Err())
		case <-s.done:
		case <-time.After(minRetryDelay + rand.N(maxRetryDelay-minRetryDelay)):
		}
	}
}

func fromProto(in []*pb.Member) []Member {
	out := make([]Member, 0, len(in))
	for _, m := range in {
		out = append(out, newMember(m.GetID(), m.GetName(), m.GetPeerURLs(), m.GetClientURLs(), m.GetIsLearner()))
	}
	return out
}

func voters(members []Member) []Member {
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Learner })
}
