package member

import (
	"strings"
	"testing"
)

func TestDecideSlot(t *testing.T) {
	for name, c := range map[string]struct{ logical, ownedByNode, refused bool }{
		"what a node of that name left":          {ownedByNode: true},
		"a backup tool's":                        {refused: true},
		"a reader's":                             {logical: true, refused: true},
		"a reader's, once there was such a node": {logical: true, ownedByNode: true, refused: true},
	} {
		if err := decideSlot("n-3", "n_3", c.logical, c.ownedByNode); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDecideAddMember(t *testing.T) {
	for _, c := range []struct {
		voters      int
		unreachable []string
		wantErr     string
	}{
		{1, nil, ""},
		{2, nil, ""},
		{3, nil, ""},
		{3, []string{"n2"}, "cannot reach n2: start n2 again; or, if it is permanently lost, replace it: pgha member replace n2, on n1"},
		{4, []string{"n2"}, ""},
		{5, []string{"n2"}, ""},
		{5, []string{"n2", "w"}, "cannot reach n2 and w: start n2 again"},
	} {
		err := decideAddMember("n1", c.voters, c.unreachable)
		if (err != nil) != (c.wantErr != "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%d voters without %v: %v, want %q", c.voters, c.unreachable, err, c.wantErr)
		}
	}
}
