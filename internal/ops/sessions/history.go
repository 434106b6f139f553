package sessions

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	listedShares = 10
	// maxTallied bounds the memory for applications that generate names or statements.
	maxTallied = 20000
)

var historyTask = node.Task[api.TopHistoryRequest, api.NodeHistory]{Name: "top-history", Timeout: 5 * time.Minute, Urgent: true}

// askDataNodes collects the nodes' records. A node that is down or runs an older version gets an Error, and hides no other's answer.
func askDataNodes(ctx context.Context, n *node.Node, in api.TopHistoryRequest) (api.TopHistory, error) {
	var out api.TopHistory
	if err := n.RequireDataNode(noAccess); err != nil {
		return out, err
	}
	if in.At.IsZero() == in.Since.IsZero() {
		return out, cluster.Errorf(cluster.CodeBadRequest, "give a time with either --at or --since")
	}
	if in.Until.IsZero() {
		in.Until = n.Now()
	}
	if in.Node != "" {
		answer, err := runOn(ctx, n, in.Node, historyTask, in)
		answer.Node = in.Node
		return api.TopHistory{Nodes: []api.NodeHistory{answer}}, err
	}
	results := historyTask.RunOnAll(ctx, n, in)
	var failures []string
	for _, name := range slices.Sorted(maps.Keys(results)) {
		answer := results[name].Value
		answer.Node = name
		if err := results[name].Err; err != nil {
			answer.Error = api.OneLine(err.Error())
			failures = append(failures, name+": "+answer.Error)
		}
		out.Nodes = append(out.Nodes, answer)
	}
	if len(failures) == len(results) {
		reasons := strings.Join(failures, "; ")
		return out, cluster.Errorf(cluster.CodeUnavailable, "no node can read its samples (%s): see pgha status", reasons)
	}
	return out, nil
}

// answer implements historyTask.
func (s *store) answer(ctx context.Context, in api.TopHistoryRequest) (api.NodeHistory, error) {
	if in.At.IsZero() {
		return s.summarizeLoad(ctx, in.Since, in.Until)
	}
	var nearest sample
	distance := func(found sample) time.Duration { return found.Top.At.Sub(in.At).Abs() }
	err := s.read(ctx, in.At.Add(-time.Hour), in.At.Add(time.Hour), func(found sample) {
		if distance(found) < distance(nearest) {
			nearest = found
		}
	})
	if distance(nearest) > time.Duration(nearest.Seconds)*time.Second+sampleInterval {
		return api.NodeHistory{Nearest: nearest.Top.At}, err
	}
	return api.NodeHistory{Sample: &nearest.Top}, err
}

func (s *store) summarizeLoad(ctx context.Context, since, until time.Time) (api.NodeHistory, error) {
	load := api.SessionLoad{Since: since, Until: until}
	waits, queries, users := tally{}, tally{}, tally{}
	err := s.read(ctx, since, until, func(found sample) {
		working := found.Top.Active + found.Top.Waiting
		load.Samples++
		load.Seconds += working * found.Seconds
		if working > load.Peak {
			load.Peak, load.PeakAt = working, found.Top.At
		}
		for _, session := range found.Top.Sessions {
			if session.IsWorking() {
				waits.add(cmp.Or(session.Wait, "CPU"), found.Seconds)
				queries.add(session.Query, found.Seconds)
				users.add(cmp.Or(session.User, session.Type)+"@"+session.Database, found.Seconds)
			}
		}
	})
	if err != nil || load.Seconds == 0 {
		return api.NodeHistory{}, err
	}
	load.Waits = waits.largest(load.Seconds)
	load.Queries = queries.largest(load.Seconds)
	load.Users = users.largest(load.Seconds)
	return api.NodeHistory{Load: &load}, nil
}

// tally sums seconds by name.
type tally map[string]int

// add forgets the smaller half of a full tally, so that a heavy query still counts if it appears late.
func (t tally) add(name string, seconds int) {
	t[name] += seconds
	if len(t) > maxTallied {
		for _, small := range t.ranked()[maxTallied/2:] {
			delete(t, small)
		}
	}
}

func (t tally) ranked() []string {
	return slices.SortedFunc(maps.Keys(t), func(a, b string) int { return cmp.Or(t[b]-t[a], cmp.Compare(a, b)) })
}

// largest returns the largest shares, and one for the rest of total.
func (t tally) largest(total int) (shares []api.LoadShare) {
	for _, name := range t.ranked()[:min(len(t), listedShares)] {
		shares = append(shares, api.LoadShare{Name: name, Seconds: t[name]})
		total -= t[name]
	}
	if total > 0 {
		shares = append(shares, api.LoadShare{Name: "(other)", Seconds: total})
	}
	return shares
}
