package floating

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/host/floatip"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/haproxy"
)

var testAddress = netip.MustParseAddr("10.0.0.100")

// fromPorts returns one client's connections from the given ports.
func fromPorts(ports ...uint16) (out []floatip.Connection) {
	for _, port := range ports {
		out = append(out, floatip.Connection{Client: netip.AddrPortFrom(netip.MustParseAddr("10.0.0.1"), port), Port: 5432})
	}
	return out
}

func TestConnectionList(t *testing.T) {
	var list connectionList
	for _, step := range []struct {
		name                      string
		total                     uint64
		open, want, lost          []floatip.Connection
		noHAProxy, down, longWait bool
		scans                     bool
		version                   int
	}{
		{name: "no first list without a link", down: true, scans: true},
		{name: "an empty first list", scans: true, version: 1},
		{name: "new connections", total: 2, open: fromPorts(2, 1), want: fromPorts(1, 2), scans: true, version: 2},
		{name: "idle", total: 2, open: fromPorts(2, 1), want: fromPorts(1, 2), version: 2},
		{name: "clients of another address", total: 3, open: fromPorts(1, 2), want: fromPorts(1, 2), scans: true, version: 2},
		{name: "missed by HAProxy", total: 3, longWait: true, open: fromPorts(1, 3), want: fromPorts(1, 3), scans: true, version: 3},
		{name: "no counters", total: 3, noHAProxy: true, open: fromPorts(1, 3), want: fromPorts(1, 3), scans: true, version: 3},
		{name: "closed without a link", total: 4, down: true, open: fromPorts(2, 3), want: fromPorts(1, 2, 3), scans: true, version: 4},
		{name: "the link is back", total: 4, open: fromPorts(2, 3), want: fromPorts(2, 3), lost: fromPorts(1), scans: true, version: 5},
	} {
		scanned := false
		deps := Deps{
			CountClients: func(context.Context) (counts haproxy.ClientCounts, err error) {
				if step.noHAProxy {
					err = errors.New("not running")
				}
				return haproxy.ClientCounts{Total: step.total}, err
			},
			ListConnections: func(context.Context, netip.Addr) ([]floatip.Connection, error) {
				scanned = true
				return step.open, nil
			},
		}
		if step.longWait {
			list.scannedAt = list.scannedAt.Add(-rescanInterval)
		}
		lost, err := list.refresh(t.Context(), deps, testAddress, func() bool { return !step.down })
		if err != nil || scanned != step.scans || list.version != step.version ||
			!slices.Equal(list.connections, step.want) || !slices.Equal(lost, step.lost) {
			t.Fatalf("%s: scanned %t, lost %v, %v, %+v", step.name, scanned, lost, err, list)
		}
	}
}

func TestLongestConnectionListIsAccepted(t *testing.T) {
	longest := netip.MustParseAddrPort("[fd00:1111:2222:3333:4444:5555:6666:7777]:65535")
	deps := Deps{
		CountClients: func(context.Context) (haproxy.ClientCounts, error) { return haproxy.ClientCounts{}, nil },
		ListConnections: func(context.Context, netip.Addr) ([]floatip.Connection, error) {
			return slices.Repeat([]floatip.Connection{{Client: longest, Port: 65535}}, maxConnections+1), nil
		},
	}
	var list connectionList
	if _, err := list.refresh(t.Context(), deps, longest.Addr(), func() bool { return true }); err != nil || !list.truncated {
		t.Fatalf("truncated: %t, %v", list.truncated, err)
	}
	body, err := json.Marshal(sharedList{Address: longest.Addr(), Connections: list.connections})
	if err != nil {
		t.Fatal(err)
	}
	m, w := &Manager{}, httptest.NewRecorder()
	m.endpoint().Handler(w, httptest.NewRequest(http.MethodPut, pathConnections, strings.NewReader(string(body))))
	if w.Code != http.StatusOK || len(m.received.Load().Connections) != maxConnections {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestReceiveListRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		m    *Manager
		list sharedList
	}{
		"a witness":  {nil, sharedList{Address: testAddress}},
		"no address": {&Manager{}, sharedList{}},
		"too long":   {&Manager{}, sharedList{Address: testAddress, Connections: make([]floatip.Connection, maxConnections+1)}},
	} {
		if _, err := c.m.receiveList(c.list); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestShareConnections(t *testing.T) {
	capable := api.Report{Floating: api.FloatingReport{Address: testAddress, Resets: true}}
	reports := map[string]api.Report{
		"n2":       capable,
		"released": {Floating: api.FloatingReport{Address: testAddress}},
		"remote":   {Floating: api.FloatingReport{Address: testAddress.Next(), Resets: true}},
	}
	members := []cluster.Member{{Name: "n2"}, {Name: "n3"}, {Name: "released"}, {Name: "remote"}, {Name: "witness"}}
	receivers := map[string]*Manager{"n2": {}, "n3": {}}
	receivers["n2"].received.Store(&sharedList{Address: testAddress, Connections: fromPorts(1, 9)})

	var mu sync.Mutex
	var sent []string
	var failure error
	s := sharer{delivered: map[string]delivery{}}
	s.send = func(_ context.Context, to cluster.Member, list sharedList) ([]floatip.Connection, error) {
		mu.Lock()
		defer mu.Unlock()
		sent = append(sent, to.Name)
		if failure != nil {
			return nil, failure
		}
		replaced, err := receivers[to.Name].receiveList(list)
		return replaced.Connections, err
	}
	var list connectionList
	check := func(step, wantSent string, wantEarlier ...uint16) {
		t.Helper()
		sent = nil
		earlier, err := s.share(t.Context(), testAddress, &list, members, reports)
		slices.Sort(sent)
		if strings.Join(sent, " ") != wantSent || !slices.Equal(earlier, fromPorts(wantEarlier...)) || !errors.Is(err, failure) {
			t.Fatalf("%s: sent to %v, earlier %v, %v", step, sent, earlier, err)
		}
	}
	check("before the first scan", "")
	list = connectionList{version: 1, connections: fromPorts(1)}
	check("the first list returns the connections from before a reboot", "n2", 9)
	check("unchanged", "")
	reports["n3"] = capable
	check("a new node", "n3")
	capable.Started = time.Now()
	reports["n2"] = capable
	check("a restarted node", "n2")
	list = connectionList{version: 2, connections: fromPorts(2)}
	failure = errors.New("timeout")
	check("a failure", "n2 n3")
	failure = nil
	check("its retry", "n2 n3")
	check("unchanged again", "")
}
