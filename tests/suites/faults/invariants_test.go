package faults

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

const ms = time.Millisecond

func ackedAppend(server string, timeline int, invoke, ret time.Duration) Op {
	return Op{Kind: Append, Routed: true, Server: server, Timeline: timeline, Invoke: invoke * ms, Return: ret * ms, Outcome: Acknowledged}
}

func checkError(t *testing.T, err error, want string) {
	t.Helper()
	if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("error %v, want %q", err, want)
	}
}

func TestLostAndUnexpectedRows(t *testing.T) {
	ops := []Op{
		{ID: 1, Kind: Append, Outcome: Acknowledged}, {ID: 2, Kind: Append, Outcome: Acknowledged},
		{ID: 3, Kind: Append, Outcome: Unknown}, {ID: 4, Kind: Append, Outcome: Unknown},
		{ID: 5, Kind: Append, Outcome: Refused}, {ID: 6, Kind: Append, Outcome: Refused},
		{ID: 7, Kind: Write, Outcome: Acknowledged},
	}
	present := map[int64]bool{1: true, 3: true, 5: true}
	if got := LostRows(ops, present); !slices.Equal(got, []int64{2}) {
		t.Errorf("lost %v, want 2 alone", got)
	}
	if got := UnexpectedRows(ops, present); !slices.Equal(got, []int64{5}) {
		t.Errorf("unwanted %v, want 5 alone", got)
	}
}

func TestCheckLostTail(t *testing.T) {
	appendOp := func(id int64, timeline int, invoke, ret time.Duration) Op {
		op := ackedAppend("n1", timeline, invoke, ret)
		op.ID = id
		return op
	}
	unknown := appendOp(9, 0, 90, 95)
	unknown.Outcome = Unknown
	ops := []Op{appendOp(1, 1, 0, 10), appendOp(2, 1, 5, 20), appendOp(3, 1, 11, 12),
		appendOp(4, 1, 30, 40), appendOp(5, 2, 100, 110), unknown}
	for name, c := range map[string]struct {
		lost    []int64
		since   time.Duration
		wantErr string
	}{
		"nothing":                   {},
		"the last":                  {lost: []int64{4}},
		"the last few":              {lost: []int64{2, 3, 4}},
		"at the same time":          {lost: []int64{2, 4}},
		"all":                       {lost: []int64{1, 2, 3, 4}},
		"of the new primary":        {lost: []int64{4, 5}},
		"one before one that stays": {lost: []int64{1, 4}, wantErr: "row 1 is lost, and row 3 is not, which was sent 1ms after"},
		"one in the middle":         {lost: []int64{3}, wantErr: "row 3 is lost, and row 4 is not, which was sent 18ms after"},
		"too old":                   {lost: []int64{3, 4}, since: 13 * ms, wantErr: "row 3 is lost, and was acknowledged 1ms before"},
		"just old enough":           {lost: []int64{2, 3, 4}, since: 12 * ms},
	} {
		t.Run(name, func(t *testing.T) { checkError(t, CheckLostTail(ops, c.lost, c.since), c.wantErr) })
	}
}

func TestPrimaryTerms(t *testing.T) {
	failed := ackedAppend("n1", 1, 50, 60)
	failed.Outcome = Unknown
	for name, c := range map[string]struct {
		ops     []Op
		want    []string
		wantErr string
	}{
		"nobody": {},
		"one":    {ops: []Op{ackedAppend("n1", 1, 0, 1), ackedAppend("n1", 1, 2, 3)}, want: []string{"n1"}},
		"one after the other": {ops: []Op{ackedAppend("n2", 2, 10, 12), ackedAppend("n1", 1, 0, 1), ackedAppend("n1", 3, 20, 22)},
			want: []string{"n1", "n2", "n1"}},
		"under way at the turn": {ops: []Op{ackedAppend("n1", 1, 5, 30), ackedAppend("n2", 2, 6, 8)}, want: []string{"n1", "n2"}},
		"called as other ends":  {ops: []Op{ackedAppend("n1", 1, 8, 30), ackedAppend("n2", 2, 6, 8)}, want: []string{"n1", "n2"}},
		"failed on the old one": {ops: []Op{ackedAppend("n1", 1, 0, 1), ackedAppend("n2", 2, 2, 4), failed}, want: []string{"n1", "n2"}},
		"in turns": {ops: []Op{ackedAppend("n1", 1, 0, 1), ackedAppend("n2", 2, 2, 4), ackedAppend("n1", 1, 5, 6)},
			wantErr: "sent 1ms after n2 had acknowledged"},
		"in turns, two later": {ops: []Op{ackedAppend("n1", 1, 0, 1), ackedAppend("n2", 2, 2, 9), ackedAppend("n1", 3, 3, 5),
			ackedAppend("n1", 1, 6, 20)}, wantErr: "timeline 1 that was sent 1ms after n1"},
		"one timeline for both": {ops: []Op{ackedAppend("n1", 2, 0, 1), ackedAppend("n2", 2, 5, 6)}, wantErr: "both n1 and n2"},
		"long call on the newer": {ops: []Op{ackedAppend("n1", 1, 0, 1), ackedAppend("n2", 2, 0, 90), ackedAppend("n1", 1, 80, 81)},
			want: []string{"n1", "n2"}},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := PrimaryTerms(c.ops)
			checkError(t, err, c.wantErr)
			var names []string
			for _, r := range got {
				names = append(names, r.Server)
			}
			if !slices.Equal(names, c.want) {
				t.Errorf("reigns %v, want %v", names, c.want)
			}
		})
	}
	got, err := PrimaryTerms([]Op{ackedAppend("n1", 1, 5, 9), ackedAppend("n1", 1, 2, 7)})
	if want := []PrimaryTerm{{"n1", 1, 7 * ms, 5 * ms}}; err != nil || !cmp.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

func TestLongestWriteGap(t *testing.T) {
	direct := ackedAppend("n1", 1, 50, 51)
	direct.Routed = false
	refused := ackedAppend("n1", 1, 60, 61)
	refused.Outcome = Refused
	ops := []Op{ackedAppend("n1", 1, 0, 1), ackedAppend("n1", 1, 2, 40), ackedAppend("n2", 2, 2, 30), direct,
		refused, ackedAppend("n2", 2, 90, 100), ackedAppend("n2", 2, 300, 310)}
	for _, c := range []struct{ since, end, longest, from time.Duration }{
		{10, 120, 60, 40},
		{10, 41, 20, 10},
		{10, 200, 100, 100}, // the time after the last write counts
		{35, 101, 60, 40},
		{102, 300, 198, 102}, // so does the time before the first
	} {
		longest, from := LongestWriteGap(ops, c.since*ms, c.end*ms)
		if longest != c.longest*ms || from != c.from*ms {
			t.Errorf("from %d to %d: gap of %v at %v, want %d at %d", c.since, c.end, longest, from, c.longest, c.from)
		}
	}
}

func TestCheckFencing(t *testing.T) {
	server, client := netip.MustParseAddrPort("10.0.0.1:5442"), netip.MustParseAddrPort("10.0.0.9:4000")
	other := netip.MustParseAddrPort("10.0.0.9:4001")
	sent := func(at time.Duration, to netip.AddrPort) Packet {
		return Packet{At: at * ms, Link: "eth0", From: server, To: to, Bytes: 10}
	}
	syn := func(at time.Duration, to netip.AddrPort) Packet {
		return Packet{At: at * ms, Link: "eth0", From: server, To: to, SYN: true}
	}
	failover := []PrimaryTerm{{"n1", 1, 1 * ms, 90 * ms}, {"n2", 2, 100 * ms, 900 * ms}}
	failback := append(slices.Clone(failover), PrimaryTerm{"n1", 3, 1000 * ms, 1000 * ms})
	for name, c := range map[string]struct {
		terms   []PrimaryTerm
		n1, n2  []Packet
		wantErr string
	}{
		"nothing": {terms: failover},
		"in time": {terms: failover, n1: []Packet{sent(5, client), sent(99, client)},
			n2: []Packet{sent(100, client), sent(101, client)}},
		"late": {terms: failover, n1: []Packet{sent(5, client), sent(101, client)},
			wantErr: "n1, primary on timeline 1, sent 10 bytes from port 5442 to 10.0.0.9:4000 by eth0, 1ms after n2"},
		"late on another":   {terms: failover, n1: []Packet{sent(5, client), sent(6, other), sent(300, other)}, wantErr: "4001"},
		"new session":       {terms: failover, n1: []Packet{sent(5, client), sent(101, other)}},
		"same port again":   {terms: failover, n1: []Packet{sent(5, client), syn(200, client), sent(201, client)}},
		"begun before":      {terms: failover, n1: []Packet{syn(4, client), sent(5, client), sent(201, client)}, wantErr: "101ms after"},
		"a replica by then": {terms: failover, n1: []Packet{syn(95, client), sent(96, client), sent(101, client)}},
		"one server":        {terms: []PrimaryTerm{{"n1", 1, 1, 2}, {"n1", 2, 3, 4}}, n1: []Packet{sent(0, client), sent(9, client)}},
		"second turn, late": {terms: failback, n2: []Packet{sent(500, client), sent(1001, client)}, wantErr: "n2, primary on timeline 2"},
		"second turn":       {terms: failback, n1: []Packet{sent(50, client), sent(1001, other)}, n2: []Packet{sent(500, client)}},
	} {
		t.Run(name, func(t *testing.T) {
			checkError(t, CheckFencing(c.terms, map[string][]Packet{"n1": c.n1, "n2": c.n2}), c.wantErr)
		})
	}
}

func TestCheckLinearizable(t *testing.T) {
	type r = Op
	op := func(client string, kind Kind, invoke, ret time.Duration, old, value int, swapped bool, o Outcome) r {
		return Op{Client: client, Kind: kind, Key: 1, Old: old, Value: value,
			Swapped: swapped, Invoke: invoke * ms, Return: ret * ms, Outcome: o}
	}
	var stalled []Op
	for i := range 100 {
		stalled = append(stalled, op("a", Write, time.Duration(i), time.Duration(i+1), 0, i+1, false, Unknown))
	}
	for name, c := range map[string]struct {
		ops     []Op
		wantErr string
	}{
		"nothing": {},
		"read what was written": {ops: []r{op("a", Write, 0, 1, 0, 5, false, Acknowledged),
			op("b", Read, 2, 3, 0, 5, false, Acknowledged)}},
		"read before it": {ops: []r{op("a", Write, 0, 9, 0, 5, false, Acknowledged),
			op("b", Read, 2, 3, 0, 0, false, Acknowledged)}},
		"stale read": {ops: []r{op("a", Write, 0, 1, 0, 5, false, Acknowledged),
			op("b", Read, 2, 3, 0, 0, false, Acknowledged)}, wantErr: "not linearizable"},
		"read then unread": {ops: []r{op("a", Write, 0, 9, 0, 5, false, Acknowledged),
			op("b", Read, 1, 2, 0, 5, false, Acknowledged), op("b", Read, 3, 4, 0, 0, false, Acknowledged)}, wantErr: "not linearizable"},
		"lost write": {ops: []r{op("a", Write, 0, 1, 0, 5, false, Acknowledged),
			op("a", Write, 2, 3, 0, 6, false, Acknowledged), op("b", Read, 4, 5, 0, 5, false, Acknowledged)}, wantErr: "not linearizable"},
		"unknown, in effect":      {ops: []r{op("a", Write, 0, 1, 0, 5, false, Unknown), op("b", Read, 8, 9, 0, 5, false, Acknowledged)}},
		"unknown, without effect": {ops: []r{op("a", Write, 0, 1, 0, 5, false, Unknown), op("b", Read, 8, 9, 0, 0, false, Acknowledged)}},
		"unknown, late": {ops: []r{op("a", Write, 0, 1, 0, 5, false, Unknown),
			op("b", Read, 2, 3, 0, 0, false, Acknowledged), op("b", Read, 8, 9, 0, 5, false, Acknowledged)}},
		"unknown, twice": {ops: []r{op("a", Write, 0, 1, 0, 5, false, Unknown), op("b", Read, 2, 3, 0, 5, false, Acknowledged),
			op("b", Write, 4, 5, 0, 6, false, Acknowledged), op("b", Read, 8, 9, 0, 5, false, Acknowledged)}, wantErr: "not linearizable"},
		"refused, in effect": {ops: []r{op("a", Write, 0, 1, 0, 5, false, Refused), op("b", Read, 8, 9, 0, 5, false, Acknowledged)},
			wantErr: "not linearizable"},
		"two swaps from one value": {ops: []r{op("a", CAS, 0, 1, 0, 5, true, Acknowledged), op("b", CAS, 2, 3, 0, 6, true, Acknowledged)},
			wantErr: "not linearizable"},
		"swap in vain": {ops: []r{op("a", CAS, 0, 1, 0, 5, true, Acknowledged),
			op("b", CAS, 2, 3, 0, 6, false, Acknowledged)}},
		"swap in vain, but it fits": {ops: []r{op("a", CAS, 0, 1, 0, 5, false, Acknowledged)}, wantErr: "not linearizable"},
		"unknown swap":              {ops: []r{op("a", CAS, 0, 1, 0, 5, false, Unknown), op("b", Read, 2, 3, 0, 5, false, Acknowledged)}},
		"unknown swap of another": {ops: []r{op("a", CAS, 0, 1, 7, 5, false, Unknown), op("b", Read, 2, 3, 0, 5, false, Acknowledged)},
			wantErr: "not linearizable"},
		"swap in vain after an unseen write": {ops: []r{op("a", Write, 0, 1, 0, 5, false, Unknown),
			op("b", CAS, 2, 3, 0, 6, false, Acknowledged)}},
		"a long stall":             {ops: append(stalled, op("b", Read, 200, 201, 0, 0, false, Acknowledged))},
		"failed read says nothing": {ops: []r{op("a", Read, 0, 1, 0, 9, false, Unknown)}},
		"keys apart": {ops: []r{op("a", Write, 0, 1, 0, 5, false, Acknowledged),
			{Client: "b", Kind: Read, Key: 2, Invoke: 2 * ms, Return: 3 * ms, Outcome: Acknowledged}}},
	} {
		t.Run(name, func(t *testing.T) { checkError(t, CheckLinearizable(c.ops, time.Minute), c.wantErr) })
	}
}
