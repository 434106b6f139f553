package floating

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

const (
	// linkDownDelay lets a link renegotiate, or a bond change its port, without a switchover.
	linkDownDelay = 3 * time.Second
	// moveRetryDelay separates failed switchovers, each of which may close sessions.
	moveRetryDelay = 30 * time.Second
	// moveInterval separates two switchovers during one outage of the link. Another cause, such as a full disk, may keep returning
	// the primary to this node.
	moveInterval       = 5 * time.Minute
	moveObserveTimeout = 15 * time.Second
	// moveTimeout is short, because clients of the address are waiting. The checkpoint gets half of it.
	moveTimeout = time.Minute
)

// moveObservation is the input of decideMove.
type moveObservation struct {
	switchover.Observation
	self      string
	downFor   time.Duration            // of this node's link; 0 if it is up
	sinceMove time.Duration            // since this node last switched over because of its link
	links     map[string]api.LinkState // of the other nodes
}

// decideMove returns the node to switch over to because the primary's link is down, or why there is none. With neither, no
// switchover is due.
func decideMove(o moveObservation) (target string, blocker error) {
	if o.Leader != o.self || o.downFor < linkDownDelay {
		return "", nil
	}
	if o.sinceMove < min(o.downFor, moveInterval) {
		return "", errors.New("the primary has just returned to this node (to move it again now, run pgha switchover)")
	}
	var linked, reasons []string
	for _, m := range o.Members {
		if m.Role != cluster.RoleData || m.Remote || m.Name == o.self {
			continue
		}
		switch link := o.links[m.Name]; {
		case !m.Reachable:
			reasons = append(reasons, m.Name+" does not answer")
		case link == api.LinkUp:
			linked = append(linked, m.Name)
		case link == api.LinkDown:
			reasons = append(reasons, "the link of "+m.Name+" is down too")
		case link == api.LinkRecovering:
			reasons = append(reasons, fmt.Sprintf("the link of %s has been up for less than %s", m.Name, linkStableAfter))
		default:
			reasons = append(reasons, m.Name+" does not report its link (if it is up, run pgha switchover)")
		}
	}
	if len(linked) == 0 {
		return "", errors.New(cmp.Or(strings.Join(reasons, ", and "), "this site has no replica"))
	}
	candidates := o.Observation
	candidates.Urgent = true
	candidates.Members = slices.DeleteFunc(slices.Clone(o.Members),
		func(m switchover.Member) bool { return m.Name != o.self && !slices.Contains(linked, m.Name) })
	target, blocker = switchover.Decide(candidates, "")
	if i := slices.IndexFunc(linked, o.NeedsAppointment); blocker != nil && i >= 0 {
		return linked[i], nil
	}
	return target, blocker
}

// RunMover switches over when the primary's interface for the floating address has lost its carrier, until ctx is done. The
// address then follows the write lease as usual.
func (m *Manager) RunMover(ctx context.Context, runner *ops.Runner) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.linkLost:
		}
		target, _, err := m.chooseTarget(ctx)
		m.setMoveBlocker(err)
		if target == "" {
			continue
		}
		spec := ops.Implement(api.OpSwitchover, ops.Lock|ops.DataNode, nil, m.switchOver)
		req := api.OperationRequest{ID: "floating-link", Actor: api.ActorPgha, Timeout: moveTimeout}
		if result := runner.Do(ctx, spec, req, func(api.OperationLine) {}); result.Error != nil {
			m.setMoveBlocker(result.Error)
			poll.Sleep(ctx, moveRetryDelay)
		}
		m.n.Wake()
	}
}

// chooseTarget applies decideMove to the cluster's current state.
func (m *Manager) chooseTarget(ctx context.Context) (target string, appoint bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, moveObserveTimeout)
	defer cancel()
	o := moveObservation{self: m.n.Config.Name, links: map[string]api.LinkState{}}
	o.Observation, _, err = switchover.Observe(ctx, m.n)
	if err != nil { // also refreshes the peers' reports
		return "", false, err
	}
	b, _ := m.current()
	for name, r := range m.n.Peers.RecentReports() {
		if r.Floating.Address == b.Addr {
			o.links[name] = r.Floating.Link
		}
	}
	m.mu.Lock()
	o.downFor = m.link.downFor(time.Now())
	o.sinceMove = time.Since(m.movedAt)
	m.mu.Unlock()
	target, err = decideMove(o)
	return target, o.NeedsAppointment(target), err
}

// switchOver decides again, because another operation may have moved the primary before this one got the lock.
func (m *Manager) switchOver(ctx context.Context, n *node.Node, run *ops.Run, _ api.SwitchoverRequest) (result any, err error) {
	target, appoint, err := m.chooseTarget(ctx)
	if target == "" {
		return nil, err
	}
	n.Event(api.EventRole, n.Config.Name, api.ActorPgha,
		"the interface of the floating address has no carrier: switching over to %s", target)
	if appoint {
		result, err = switchover.AppointAndExecute(ctx, n, run, target)
	} else {
		result, err = switchover.ExecuteUrgent(ctx, n, run, target)
	}
	if err == nil {
		m.mu.Lock()
		m.movedAt = time.Now()
		m.mu.Unlock()
	}
	return result, err
}

func (m *Manager) setMoveBlocker(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.moveBlocker = ""
	if err != nil {
		m.moveBlocker = "pgha cannot switch over: " + err.Error()
	}
}
