package member

import (
	"strings"
	"testing"
)

func TestDecideSlot(t *testing.T) {
	for what, c := range map[string]struct{ logical, nodes, refused bool }{
		"what a node of that name left":          {nodes: true},
		"a backup tool's":                        {refused: true},
		"a reader's":                             {logical: true, refused: true},
		"a reader's, once there was such a node": {logical: true, nodes: true, refused: true},
	} {
		if err := decideSlot("n-3", "n_3", c.logical, c.nodes); (err != nil) != c.refused {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestDecideGrow(t *testing.T) {
	for _, c := range []struct {
		voters int
		silent []string
		says   string // "" = it may
	}{
		{1, nil, ""},
		{2, nil, ""},
		{3, nil, ""},
		{3, []string{"n2"}, "lacks n2: start n2 again; or, if it is gone for good, put a new host in its place: pgha member replace n2, on n1"},
		{4, []string{"n2"}, ""},
		{5, []string{"n2"}, ""},
		{5, []string{"n2", "w"}, "lacks n2 and w: start n2 again"},
	} {
		err := decideGrow("n1", c.voters, c.silent)
		if (err != nil) != (c.says != "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%d voters without %v: %v, want %q", c.voters, c.silent, err, c.says)
		}
	}
}
