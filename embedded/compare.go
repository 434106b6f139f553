package embedded

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver"
	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"pgha/internal/base/poll"
)

const (
	// mismatchConfirmations is how many consecutive comparisons must find the same mismatch, to rule out transient differences.
	mismatchConfirmations = 3
	// compareRetryDelay separates the comparisons. Lease renewals change the data meanwhile.
	compareRetryDelay = 500 * time.Millisecond
	// hashTimeout is how long a member may take to respond before it counts as unreachable.
	hashTimeout = time.Second
	// learnerHashTimeout applies on a learner, which may be in another site than the voters.
	learnerHashTimeout = 3 * time.Second
)

// Likeness is the outcome of a hash comparison for the local member.
type Likeness int

const (
	// Unsure means that no quorum is known to hold identical data.
	Unsure Likeness = iota
	// Alike means that this member's data matches a quorum's.
	Alike
	// Apart means that a quorum holds identical data and this member has diverged.
	Apart
)

// Comparison is the result of comparing the members' hashes.
type Comparison struct {
	Own Likeness
	// Differs describes the diverged member and Remedy the fix. Both are empty if all known hashes match.
	Differs, Remedy string
	// Away is set if some voters could not be compared.
	Away bool
	// Took is how long each hash computation blocked writes on this member.
	Took time.Duration
}

// errUnstableMismatch means that consecutive comparisons found different mismatches.
var errUnstableMismatch = errors.New("compare etcd's members: their data changed during the comparison")

// Compare compares the keyspace hashes of all members. Unlike etcd's own check it only reports a mismatch and raises no alarm,
// which would block all writes. Unreachable members are skipped, and nothing is assumed about their data.
func (s *Server) Compare(ctx context.Context) (Comparison, error) {
	var c Comparison
	for i := range mismatchConfirmations {
		hashes, took, err := s.collectHashes(ctx)
		if err != nil {
			return Comparison{}, err
		}
		next := decideDivergence(s.members(), hashes, uint64(s.es.MemberID()), uint64(s.es.Leader()))
		next.Took = took
		if next.Differs == "" {
			return next, nil
		}
		if i > 0 && (next.Own != c.Own || next.Differs != c.Differs) {
			return Comparison{}, errUnstableMismatch
		}
		if c = next; i == mismatchConfirmations-1 {
			break
		}
		if !poll.Sleep(ctx, compareRetryDelay) {
			return Comparison{}, fmt.Errorf("compare etcd's members: %w", ctx.Err())
		}
	}
	return c, nil
}

// collectHashes returns the hashes of all comparable members at one revision, and the time taken to compute the local hash.
//
// A member that lost its last write matches the others at its own revision and differs only from the next write on. This member
// therefore first applies all committed entries, and must then have reached the others' revision.
func (s *Server) collectHashes(ctx context.Context) (map[uint64]uint32, time.Duration, error) {
	if err := s.checkRunning(); err != nil {
		return nil, 0, fmt.Errorf("compare etcd's members: %w", err)
	}
	var behind revisionHashes // the previous result, in which peers were ahead
	for {
		if err := s.catchUp(ctx); err != nil {
			return nil, 0, fmt.Errorf("compare etcd's members: %w", err)
		}
		rev := s.es.KV().Rev()
		if rev == behind.rev { // applied the same entries, yet has fewer writes
			for _, id := range behind.ahead {
				behind.hashes[id] = ^behind.hashes[id]
			}
			return behind.hashes, behind.took, nil
		}
		v, err := s.hashesAt(ctx, rev, time.Now().Add(hashTimeout/2))
		if err != nil {
			return nil, 0, err
		}
		if behind.rev > 0 || len(v.ahead) == 0 {
			return v.hashes, v.took, nil
		}
		behind = v
	}
}

// catchUp waits until this member has applied all entries committed before the call.
func (s *Server) catchUp(ctx context.Context) error {
	err := s.es.LinearizableReadNotify(ctx)
	if errors.Is(err, etcderrors.ErrStopped) {
		select { // the cause is available shortly
		case <-s.done:
			return s.checkRunning()
		case <-ctx.Done():
		}
	}
	return err
}

// revisionHashes holds the members' hashes at one revision.
type revisionHashes struct {
	rev    int64
	hashes map[uint64]uint32
	ahead  []uint64      // members with later writes
	took   time.Duration // time to compute the local hash
}

// hashesAt collects the members' hashes at rev. Lagging members have until deadline to reach it, and are then compared at their
// own revision. That can prove a mismatch, for example on a member whose revision stays lower because it lost writes. It cannot
// prove a match at rev, so a lagging member that matches is omitted.
func (s *Server) hashesAt(ctx context.Context, rev int64, deadline time.Time) (revisionHashes, error) {
	v := revisionHashes{rev: rev}
	local, err := whileRunning(s, func() (mvcc.KeyValueHash, error) {
		startTime := time.Now()
		hash, _, err := s.es.KV().HashStorage().HashByRev(rev)
		v.took = time.Since(startTime)
		return hash, err
	})
	if err != nil {
		return revisionHashes{}, fmt.Errorf("compare etcd's members: %w", err)
	}
	self, id := uint64(s.es.MemberID()), s.es.Cluster().ID()
	v.hashes = map[uint64]uint32{self: local.Hash}
	var mu sync.Mutex
	var wg sync.WaitGroup
	timeout := hashTimeout
	if slices.ContainsFunc(s.members(), func(m Member) bool { return m.ID == self && m.Learner }) {
		timeout = learnerHashTimeout
	}
	laggingRev := int64(0) // highest revision among lagging members
	for _, m := range s.members() {
		if m.ID == self {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			r, err := etcdserver.HashByRev(ctx, id, s.peerClient, m.PeerURL, rev)
			for errors.Is(err, rpctypes.ErrFutureRev) && time.Now().Before(deadline) {
				time.Sleep(hashTimeout / 20)
				r, err = etcdserver.HashByRev(ctx, id, s.peerClient, m.PeerURL, rev)
			}
			lagging := errors.Is(err, rpctypes.ErrFutureRev)
			if lagging { // get its current revision
				r, err = etcdserver.HashByRev(ctx, id, s.peerClient, m.PeerURL, 0)
			}
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			switch {
			case lagging:
				laggingRev = max(laggingRev, r.GetHashRevision())
			case r.GetCompactRevision() == local.CompactRevision:
				v.hashes[m.ID] = r.GetHash()
				if r.GetHeader().GetRevision() > rev {
					v.ahead = append(v.ahead, m.ID)
				}
			}
		})
	}
	wg.Wait()
	if laggingRev > local.CompactRevision && laggingRev > 0 && laggingRev < rev {
		older, err := s.hashesAt(ctx, laggingRev, deadline)
		if err != nil {
			return revisionHashes{}, err
		}
		for _, h := range older.hashes {
			if h != older.hashes[self] {
				v.hashes = older.hashes
			}
		}
	}
	return v, ctx.Err()
}

// decideDivergence identifies a diverged member, the remedy, and the outcome for self. It names one member at a time, since each
// rebuilt member gives the next comparison one more reference.
//
//  1. A quorum with identical data is correct. Any member known to differ from it is corrupt.
//  2. Without such a quorum no member is known to be corrupt: unreachable voters may complete it.
//  3. If all voters responded and no quorum agrees, the correct data is unknown. The leader is kept, because the others copy from it.
//  4. Members removed since they were queried are ignored. If self was removed, the result is empty.
func decideDivergence(members []Member, hashes map[uint64]uint32, self, leader uint64) Comparison {
	present := map[uint64]uint32{}
	for _, m := range members {
		if h, known := hashes[m.ID]; known {
			present[m.ID] = h
		}
	}
	hashes = present
	if _, member := hashes[self]; !member {
		return Comparison{}
	}
	voting := voters(members)
	hashCounts := map[uint32]int{}
	var unreachable []string
	for _, m := range voting {
		if h, known := hashes[m.ID]; known {
			hashCounts[h]++
		} else {
			unreachable = append(unreachable, m.label())
		}
	}
	c := Comparison{Away: len(unreachable) > 0}
	reference, found := hashes[leader]
	if !found {
		reference = hashes[self]
	}
	hasQuorum := false
	for h, n := range hashCounts {
		if n > len(voting)/2 {
			reference, hasQuorum = h, true
		}
	}
	switch {
	case !hasQuorum:
	case hashes[self] == reference:
		c.Own = Alike
	default:
		c.Own = Apart
	}
	var diverged, matching []string
	for _, m := range members {
		h, known := hashes[m.ID]
		switch {
		case !known:
		case h == reference:
			matching = append(matching, m.label())
		default:
			diverged = append(diverged, m.label())
		}
	}
	if len(diverged) == 0 {
		return c
	}
	for _, names := range [][]string{diverged, matching, unreachable} {
		slices.Sort(names) // keep the message stable
	}
	damaged := diverged[0]
	for _, m := range members {
		if m.ID == self && c.Own == Apart {
			damaged = m.label()
		}
	}
	c.Differs = fmt.Sprintf("the copy on %s does not match the copy on %s", damaged, strings.Join(matching, " and "))
	c.Remedy = fmt.Sprintf("on %s run pgha reset, then join it again", damaged)
	switch {
	case hasQuorum:
	case len(unreachable) > 0:
		c.Differs += ", and more members must be reachable to identify the correct copy"
		c.Remedy = "start " + strings.Join(unreachable, " and ")
	default:
		c.Differs += ", and the correct copy cannot be identified; the other members replicate from " + matching[0]
	}
	return c
}

// peerClient returns a client that authenticates as this member. The caller must close its idle connections.
func (c Config) peerClient() (*http.Client, error) {
	info := c.tlsInfo()
	tc, err := info.ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("load etcd certificate: %w", err)
	}
	tc.MinVersion = tls.VersionTLS13
	// Close idle connections before the server does, which could race with a request.
	return &http.Client{Transport: &http.Transport{TLSClientConfig: tc, IdleConnTimeout: peerIdleTimeout - time.Second},
		Timeout: peerTimeout}, nil
}
