package daemon

import (
	"errors"
	"os"
	"testing"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/model/config"
)

func TestDecideAlike(t *testing.T) {
	const (
		finding = "the data of etcd's members differs: that of n2 is not that of n1 and w"
		remedy  = ": on n2 pgha reset"
		barred  = finding + ", so this node cannot be the primary" + remedy
	)
	found := func(own embedded.Likeness) embedded.Comparison {
		return embedded.Comparison{Own: own, Differs: "that of n2 is not that of n1 and w", Remedy: "on n2 pgha reset"}
	}
	for _, tt := range []struct {
		name        string
		was         string
		c           embedded.Comparison
		data, leads bool
		fresh       bool
		why, tell   string
	}{
		{"all are alike", "", embedded.Comparison{Own: embedded.Alike}, true, true, false, "", ""},
		{"this node differs from a majority", "", found(embedded.Apart), true, false, false, barred, barred},
		{"the same of a witness", "", found(embedded.Apart), false, false, false, finding + remedy, finding + remedy},
		{"another differs, and tells it", "", found(embedded.Alike), true, true, false, "", ""},
		{"it is like a majority again", barred, embedded.Comparison{Own: embedded.Alike}, true, false, false, "", ""},
		{"it was found before, and the others are away", barred, embedded.Comparison{}, true, false, false, barred, barred},
		{"it was found before, and there is no majority", barred, found(embedded.Unsure), true, true, false, barred, barred},
		{"the others are away", "", embedded.Comparison{}, true, true, false, "", ""},
		{"nobody knows who is right: the leader tells", "", found(embedded.Unsure), true, true, false, "", finding + remedy},
		{"and nobody else", "", found(embedded.Unsure), true, false, false, "", ""},
		{"but a data node after a start", "", found(embedded.Unsure), true, false, true, "", finding + ", so PostgreSQL is not promoted here" + remedy},
		{"and no witness", "", found(embedded.Unsure), false, false, true, "", ""},
	} {
		why, tell := decideAlike(tt.was, tt.c, tt.data, tt.leads, !tt.fresh)
		if why != tt.why || tell != tt.tell {
			t.Errorf("%s: %q, %q; want %q, %q", tt.name, why, tell, tt.why, tt.tell)
		}
	}
}

func TestDecideCompared(t *testing.T) {
	differs := embedded.Comparison{Differs: "that of n2 is not that of w", Away: true}
	for _, tt := range []struct {
		name         string
		c            embedded.Comparison
		err          error
		tried        time.Duration
		unsure, want bool
	}{
		{"like a majority", embedded.Comparison{Own: embedded.Alike, Away: true}, nil, 0, false, true},
		{"unlike a majority: the gate knows", embedded.Comparison{Own: embedded.Apart}, nil, 0, false, true},
		{"two that differ, and there are no more", embedded.Comparison{Differs: "that of n2 is not that of n1"}, nil, 0, false, true},
		{"it differs from one, and the third is away", differs, nil, 0, false, false},
		{"for however long", differs, nil, time.Hour, false, false},
		{"nobody gives a hash in time", embedded.Comparison{Away: true}, nil, time.Second, false, false},
		{"nor ever", embedded.Comparison{Away: true}, nil, alikePatience, false, true},
		{"it fails", embedded.Comparison{}, errors.New("changing"), time.Second, false, false},
		{"each time", embedded.Comparison{}, errors.New("changing"), alikePatience, false, true},
		{"but it has differed before", embedded.Comparison{}, errors.New("changing"), time.Hour, true, false},
		{"and who differed is away too", embedded.Comparison{Away: true}, nil, time.Hour, true, false},
		{"until it is like a majority", embedded.Comparison{Own: embedded.Alike, Away: true}, nil, 0, true, true},
	} {
		if got := decideCompared(tt.c, tt.err, tt.tried, tt.unsure); got != tt.want {
			t.Errorf("%s: %v", tt.name, got)
		}
	}
}

// What could not be written is no problem any more once the file says what is known.
func TestNoteCompared(t *testing.T) {
	n := bare(config.Default())
	n.Paths = tempPaths(t)
	n.compared.Store(true)
	if err := os.WriteFile(n.Paths.EtcdCompared(), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	n.Problem(api.CodeEtcdCheckFile, errors.New("no space left on device"))
	if n.noteCompared(); len(n.Problems()) > 0 {
		t.Error(n.Problems())
	}
}
