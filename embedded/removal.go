package embedded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

var errRemovalLosesQuorum = errors.New("the cluster would lose its quorum")

// checkRemoval asks the other voters whether they are running, and fails unless they would have a quorum without member id.
//
// etcd's own check is not enough. It allows the removal of any voter that it counts as down, and it can be wrong about that; see
// appendStreams.
func (s *Server) checkRemoval(ctx context.Context, id uint64) error {
	remaining, needed := quorumAfterRemoval(s.members(), id)
	if needed == 0 {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		voter     string
		isRunning bool
	}
	answers := make(chan answer, len(remaining))
	for _, m := range remaining {
		go func() { answers <- answer{m.label(), s.isRunning(ctx, m)} }()
	}
	var silent []string
	for range remaining {
		a := <-answers
		if !a.isRunning {
			silent = append(silent, a.voter)
			continue
		}
		needed--
		if needed == 0 {
			return nil
		}
	}
	if len(silent) == 0 {
		return fmt.Errorf("%w, because no other member votes", errRemovalLosesQuorum)
	}
	slices.Sort(silent)
	return fmt.Errorf("%w, because there is no answer from %s: start pgha there, and repeat the command",
		errRemovalLosesQuorum, strings.Join(silent, ", "))
}

// isRunning reports whether m is this member or answers on its peer port.
func (s *Server) isRunning(ctx context.Context, m Member) bool {
	if m.ID == uint64(s.es.MemberID()) {
		return true
	}
	_, err := fetchMembers(ctx, s.peerClient, m.PeerURL)
	return err == nil
}

// quorumAfterRemoval returns the voters other than member id, and how many of them must be running for its removal. That is none
// if the member does not vote.
func quorumAfterRemoval(members []Member, id uint64) (remaining []Member, needed int) {
	remaining = slices.DeleteFunc(voters(members), func(m Member) bool { return m.ID == id })
	if len(remaining) == len(voters(members)) {
		return remaining, 0
	}
	return remaining, len(remaining)/2 + 1
}
