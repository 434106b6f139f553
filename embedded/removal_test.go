package embedded

import "testing"

func TestQuorumAfterRemoval(t *testing.T) {
	const voter, learner, unknown = 1, 8, 9
	for _, c := range []struct {
		name              string
		voters            int
		id                uint64
		remaining, needed int
	}{
		{"the only voter can never be removed", 1, voter, 0, 1},
		{"one of two", 2, voter, 1, 1},
		{"one of three", 3, voter, 2, 2},
		{"one of four", 4, voter, 3, 2},
		{"one of five", 5, voter, 4, 3},
		{"a learner needs no answer", 3, learner, 3, 0},
		{"a removed member needs no answer", 3, unknown, 3, 0},
	} {
		members := []Member{{ID: learner, Learner: true}}
		for range c.voters {
			members = append(members, Member{ID: uint64(len(members))})
		}
		if remaining, needed := quorumAfterRemoval(members, c.id); len(remaining) != c.remaining || needed != c.needed {
			t.Errorf("%s: needs %d of %d, want %d of %d", c.name, needed, len(remaining), c.needed, c.remaining)
		}
	}
}
