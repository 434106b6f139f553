package embedded

import "testing"

func TestRemovalKeepsQuorum(t *testing.T) {
	const voter, learner, unknown = 1, 8, 9
	for _, c := range []struct {
		name            string
		voters, running int
		id              uint64
		want            bool
	}{
		{"the only voter", 1, 0, voter, false},
		{"one of two", 2, 1, voter, true},
		{"one of two, the other is down", 2, 0, voter, false},
		{"one of three", 3, 2, voter, true},
		{"one of three, another is down", 3, 1, voter, false},
		{"one of four, another is down", 4, 2, voter, true},
		{"one of five, another is down", 5, 3, voter, true},
		{"one of five, two others are down", 5, 2, voter, false},
		{"a learner needs no answer", 3, 0, learner, true},
		{"a removed member needs no answer", 3, 0, unknown, true},
	} {
		members := []Member{{ID: learner, Learner: true}}
		for range c.voters {
			members = append(members, Member{ID: uint64(len(members))})
		}
		if got := removalKeepsQuorum(members, c.id, c.running); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
