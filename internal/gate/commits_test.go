package gate

import "testing"

func TestCommitsDecideLoss(t *testing.T) {
	served := Record{Owner: "a", LastOpened: "a"}
	inSync := Sync{Leader: "a", Standbys: []string{"b"}}
	strict := func(nodes ...string) Sync { return Sync{Leader: "a", Strict: nodes} }
	at := func(timeline int, lsn uint64) Copy { return Copy{WAL: Position{timeline, lsn}} }
	for _, c := range []struct {
		name   string
		record Record
		sync   Sync
		async  bool
		copies map[string]Copy
		want   Loss
	}{
		{"synchronous standby", served, inSync, false, nil, LossNone},
		{"the same on an older disk", served, inSync, false, map[string]Copy{"b": {Behind: true}}, LossMissing},
		{"out of sync", served, Sync{Leader: "a"}, false, nil, LossUnverified},
		{"listed by an earlier primary", served, Sync{Leader: "c", Standbys: []string{"b"}}, false, nil, LossUnverified},
		{"one of a quorum", served, Sync{Leader: "a", Standbys: []string{"b", "c"}, Quorum: 1}, false, nil, LossUnverified},
		{"asynchronous", served, inSync, true, nil, LossAsync},
		{"last primary", Record{Owner: "a", LastOpened: "b"}, Sync{Leader: "a"}, true, nil, LossNone},
		{"strict, the only replica", served, strict("b"), false, nil, LossNone},
		{"strict, the other replica is silent", served, strict("b", "c"), false, map[string]Copy{"b": at(1, 9)}, LossUnverified},
		{"strict, the most WAL", served, strict("b", "c"), false, map[string]Copy{"b": at(1, 9), "c": at(1, 9)}, LossNone},
		{"strict, less WAL", served, strict("b", "c"), false, map[string]Copy{"b": at(1, 8), "c": at(1, 9)}, LossUnverified},
		{"strict, another timeline", served, strict("b", "c"), false, map[string]Copy{"b": at(2, 9), "c": at(1, 8)}, LossUnverified},
		{"strict, the other still replays", served, strict("b", "c"), false,
			map[string]Copy{"b": at(1, 9), "c": {WAL: Position{1, 5}, Grows: true}}, LossUnverified},
	} {
		if got := NewCommits(c.record, c.sync, c.async).DecideLoss("b", c.copies); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}
