package embedded

import (
	"strings"
	"testing"
)

// TestDecideDivergence has a row for each case of the rules. The local member is a.
func TestDecideDivergence(t *testing.T) {
	const reset = "run pgha reset, then join it again"
	five := []Member{va, vb, vc, {ID: 4, Name: "d"}, {ID: 5, Name: "e"}}
	tests := []struct {
		name    string
		members []Member
		hashes  map[uint64]uint32
		leader  uint64
		own     Likeness
		differs string // "" = no mismatch
		remedy  string
	}{
		{"alone", []Member{va}, map[uint64]uint32{1: 7}, 1, Alike, "", ""},
		{"alike", []Member{va, vb, vc}, map[uint64]uint32{1: 7, 2: 7, 3: 7}, 1, Alike, "", ""},
		{"a majority is alike, one is away", []Member{va, vb, vc}, map[uint64]uint32{1: 7, 3: 7}, 1, Alike, "", ""},
		{"nobody answers", []Member{va, vb, vc}, map[uint64]uint32{1: 7}, 2, Unsure, "", ""},
		{"three of five are away", five, map[uint64]uint32{1: 7, 2: 7}, 1, Unsure, "", ""},
		{"another differs", []Member{va, vb, vc}, map[uint64]uint32{1: 7, 2: 8, 3: 7}, 1,
			Alike, "on b does not match the copy on a and c", "on b " + reset},
		{"the leader differs", []Member{va, vb, vc}, map[uint64]uint32{1: 7, 2: 8, 3: 7},
			2, Alike, "on b does not match the copy on a and c", "on b " + reset},
		{"this one differs", []Member{va, vb, vc}, map[uint64]uint32{1: 7, 2: 8, 3: 8}, 2,
			Apart, "on a does not match the copy on b and c", "on a " + reset},
		{"this one differs, and leads", []Member{va, vb, vc}, map[uint64]uint32{1: 7, 2: 8, 3: 8},
			1, Apart, "on a does not match the copy on b and c", "on a " + reset},
		{"it differs from one, the third is away", []Member{va, vb, vc}, map[uint64]uint32{1: 7, 2: 8}, 1, Unsure,
			"more members must be reachable", "start c"},
		{"it differs from one, and the leader is away", []Member{va, vb, vc}, map[uint64]uint32{1: 7, 2: 8},
			3, Unsure, "on b does not match the copy on a, and more members", "start c"},
		{"two voters", []Member{va, vb}, map[uint64]uint32{1: 7, 2: 8}, 1, Unsure,
			"cannot be identified; the other members replicate from a", "on b " + reset},
		{"a learner has its data from the voter", []Member{va, lx}, map[uint64]uint32{1: 7, 11: 8},
			1, Alike, "on x does not match the copy on a", "on x " + reset},
		{"a learner that is not as far is no voice", []Member{va, vb, vc, lx}, map[uint64]uint32{1: 7, 2: 8, 3: 8},
			2, Apart, "on a does not match the copy on b and c", "on a " + reset},
		{"nor waited for", []Member{va, vb, lx}, map[uint64]uint32{1: 7, 2: 8}, 1, Unsure, "cannot be identified", "on b " + reset},
		{"all others are damaged, each in its own way", []Member{va, vb, vc}, map[uint64]uint32{1: 7, 2: 8, 3: 9},
			3, Unsure, "the other members replicate from c", "on a " + reset},
		{"two of five differ from the rest", five, map[uint64]uint32{1: 9, 2: 8, 3: 7, 4: 7, 5: 7},
			3, Apart, "on a does not match the copy on c and d and e", "on a " + reset},
		{"the one that differs has left since", []Member{va, vc}, map[uint64]uint32{1: 7, 2: 8, 3: 7}, 1, Alike, "", ""},
		{"this one has left since", []Member{vb, vc}, map[uint64]uint32{1: 7, 2: 8, 3: 8}, 2, Unsure, "", ""},
		{"two of five, and no majority of the rest answers", five, map[uint64]uint32{1: 9, 3: 7, 4: 7},
			3, Unsure, "more members must be reachable", "start b and e"},
	}
	for _, tt := range tests {
		got := decideDivergence(tt.members, tt.hashes, 1, tt.leader)
		if got.Own != tt.own || (got.Differs == "") != (tt.differs == "") ||
			!strings.Contains(got.Differs, tt.differs) || got.Remedy != tt.remedy {
			t.Errorf("%s: %+v, want %d, %q, %q", tt.name, got, tt.own, tt.differs, tt.remedy)
		}
		if unreachable := strings.Contains(tt.name, "away") || strings.Contains(tt.name, "answers"); got.Away != unreachable {
			t.Errorf("%s: away is %v", tt.name, got.Away)
		}
	}
}

// No state of three members causes a panic, and every mismatch names both sides.
func TestDecideDivergenceNamesBothSides(t *testing.T) {
	all := []Member{va, vb, vc}
	for memberMask := range 8 {
		var members []Member
		for i, m := range all {
			if memberMask&(1<<i) != 0 {
				members = append(members, m)
			}
		}
		for responses := range 64 { // two bits per member: 0 = no response, else its hash
			hashes := map[uint64]uint32{}
			for i, m := range all {
				if h := responses >> (2 * i) & 3; h != 0 {
					hashes[m.ID] = uint32(h)
				}
			}
			for leader := range uint64(4) {
				c := decideDivergence(members, hashes, va.ID, leader)
				if (c.Differs == "") != (c.Remedy == "") || strings.Contains(c.Differs, "on  ") || strings.HasSuffix(c.Differs, " ") {
					t.Errorf("members %b, hashes %v, leader %d: %+v", memberMask, hashes, leader, c)
				}
			}
		}
	}
}
