package etcd

import (
	"errors"
	"os"
	"testing"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/model/config"
)

func TestDecideHashMismatch(t *testing.T) {
	const (
		finding = "the data of etcd's members differs: that of n2 is not that of n1 and w"
		remedy  = ": on n2 pgha reset"
		fenced  = finding + ", so this node cannot be the primary" + remedy
	)
	mismatch := func(own embedded.Likeness) embedded.Comparison {
		return embedded.Comparison{Own: own, Differs: "that of n2 is not that of n1 and w", Remedy: "on n2 pgha reset"}
	}
	for _, tt := range []struct {
		name                 string
		previous             string
		c                    embedded.Comparison
		isDataNode, isLeader bool
		unchecked            bool
		reason, problem      string
	}{
		{"all are alike", "", embedded.Comparison{Own: embedded.Alike}, true, true, false, "", ""},
		{"this node differs from a majority", "", mismatch(embedded.Apart), true, false, false, fenced, fenced},
		{"the same of a witness", "", mismatch(embedded.Apart), false, false, false, finding + remedy, finding + remedy},
		{"another differs, and tells it", "", mismatch(embedded.Alike), true, true, false, "", ""},
		{"it is like a majority again", fenced, embedded.Comparison{Own: embedded.Alike}, true, false, false, "", ""},
		{"it was found before, and the others are away", fenced, embedded.Comparison{}, true, false, false, fenced, fenced},
		{"it was found before, and there is no majority", fenced, mismatch(embedded.Unsure), true, true, false, fenced, fenced},
		{"the others are away", "", embedded.Comparison{}, true, true, false, "", ""},
		{"nobody knows who is right: the leader tells", "", mismatch(embedded.Unsure), true, true, false, "", finding + remedy},
		{"and nobody else", "", mismatch(embedded.Unsure), true, false, false, "", ""},
		{"but a data node after a start", "", mismatch(embedded.Unsure), true, false, true,
			"", finding + ", so PostgreSQL is not promoted here" + remedy},
		{"and no witness", "", mismatch(embedded.Unsure), false, false, true, "", ""},
	} {
		reason, problem := decideHashMismatch(tt.previous, tt.c, tt.isDataNode, tt.isLeader, !tt.unchecked)
		if reason != tt.reason || problem != tt.problem {
			t.Errorf("%s: %q, %q; want %q, %q", tt.name, reason, problem, tt.reason, tt.problem)
		}
	}
}

func TestDecideHashCheckDone(t *testing.T) {
	differs := embedded.Comparison{Differs: "that of n2 is not that of w", Away: true}
	for _, tt := range []struct {
		name                 string
		c                    embedded.Comparison
		err                  error
		elapsed              time.Duration
		differedBefore, want bool
	}{
		{"like a majority", embedded.Comparison{Own: embedded.Alike, Away: true}, nil, 0, false, true},
		{"unlike a majority: the gate knows", embedded.Comparison{Own: embedded.Apart}, nil, 0, false, true},
		{"two that differ, and there are no more", embedded.Comparison{Differs: "that of n2 is not that of n1"}, nil, 0, false, true},
		{"it differs from one, and the third is away", differs, nil, 0, false, false},
		{"for however long", differs, nil, time.Hour, false, false},
		{"nobody gives a hash in time", embedded.Comparison{Away: true}, nil, time.Second, false, false},
		{"nor ever", embedded.Comparison{Away: true}, nil, hashCheckTimeout, false, true},
		{"it fails", embedded.Comparison{}, errors.New("changing"), time.Second, false, false},
		{"each time", embedded.Comparison{}, errors.New("changing"), hashCheckTimeout, false, true},
		{"but it has differed before", embedded.Comparison{}, errors.New("changing"), time.Hour, true, false},
		{"and who differed is away too", embedded.Comparison{Away: true}, nil, time.Hour, true, false},
		{"until it is like a majority", embedded.Comparison{Own: embedded.Alike, Away: true}, nil, 0, true, true},
	} {
		if got := decideHashCheckDone(tt.c, tt.err, tt.elapsed, tt.differedBefore); got != tt.want {
			t.Errorf("%s: %v", tt.name, got)
		}
	}
}

// An earlier write failure is cleared once the file is up to date.
func TestSaveHashCheckResultClearsProblem(t *testing.T) {
	l := newBareLocal()
	l.n.Paths = config.Paths{Run: t.TempDir(), Lib: t.TempDir()}
	l.hashChecked.Store(true)
	if err := os.WriteFile(l.n.Paths.EtcdCompared(), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l.n.Problem(api.CodeEtcdCheckFile, errors.New("no space left on device"))
	if l.saveHashCheckResult(); len(l.n.Problems()) > 0 {
		t.Error(l.n.Problems())
	}
}
