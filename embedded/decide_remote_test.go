package embedded

import (
	"slices"
	"testing"
)

func TestRemoteLearnersNeverVote(t *testing.T) {
	// v is a voter, l a learner of the active site, r a remote learner.
	for members, want := range map[string][]uint64{"vrr": nil, "vlr": nil, "vvr": nil, "vvrl": {4}, "vrll": {3, 4}} {
		o := MembershipObservation{Reachable: map[uint64]bool{}, Applied: map[uint64]uint64{}, Remote: map[string]bool{"r": true},
			EvenFor: 2 * listedWitnessTimeout}
		for i, kind := range members {
			id := uint64(i + 1)
			o.Members = append(o.Members, Member{ID: id, PeerURL: string(kind), Learner: kind != 'v', Started: true})
			o.Reachable[id], o.Applied[id] = true, 1
		}
		if got, reason := DecideMembership(o); !slices.Equal(got.Promote, want) || got.Remove != 0 {
			t.Errorf("%s: %+v (%s)", members, got, reason)
		}
	}
}
