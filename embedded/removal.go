package embedded

import (
	"context"
	"errors"
	"slices"
)

var errRemovalLosesQuorum = errors.New("too few of the other voters answer, so the cluster would lose its quorum")

// checkRemoval asks the other voters whether they are running, and fails unless they would have a quorum without member id.
//
// etcd's own check is not enough. It allows the removal of any voter that it counts as down, and it can be wrong about that; see
// appendStreams.
func (s *Server) checkRemoval(ctx context.Context, id uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	members := s.members()
	remaining := votersWithout(members, id)
	answers := make(chan bool, len(remaining))
	for _, m := range remaining {
		go func() { answers <- s.isRunning(ctx, m) }()
	}
	running := 0
	for asked := 0; !removalKeepsQuorum(members, id, running); asked++ {
		if asked == len(remaining) {
			return errRemovalLosesQuorum
		}
		if <-answers {
			running++
		}
	}
	return nil
}

// isRunning reports whether m is this member or answers on its peer port.
func (s *Server) isRunning(ctx context.Context, m Member) bool {
	if m.ID == uint64(s.es.MemberID()) {
		return true
	}
	_, err := fetchMembers(ctx, s.peerClient, m.PeerURL)
	return err == nil
}

// removalKeepsQuorum reports whether member id can be removed while the given number of other voters is running.
func removalKeepsQuorum(members []Member, id uint64, running int) bool {
	remaining := len(votersWithout(members, id))
	isVoter := remaining < len(voters(members))
	return !isVoter || running > remaining/2
}

func votersWithout(members []Member, id uint64) []Member {
	return slices.DeleteFunc(voters(members), func(m Member) bool { return m.ID == id })
}
