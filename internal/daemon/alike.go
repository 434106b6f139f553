package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// An etcd member whose disk has lost or changed a write carries out transactions on
// other data than its peers: what succeeds there may have failed on all others. So
// every node compares its own member with the rest, and its gate heeds nothing that a
// damaged one says (docs/gate.md).

const (
	// alikeEvery is the pause between two comparisons. One takes some 10 ms of a
	// processor in all members together: with it each node spends 0.1 % of a core.
	//
	// None is made for a takeover. When the old primary's host is lost, two of three
	// members are left, which are alike or show nothing: only what was found while all
	// were there tells which of them is right. When it lives, one could find what was
	// damaged in the last seconds. But disks lose writes when they lose power, and
	// after a start nobody is promoted here before a comparison that shows something.
	alikeEvery = 10 * time.Second
	// alikeSoon is the pause while members differ, or a new daemon has found out nothing.
	alikeSoon = 3 * time.Second
	// alikeSeldom is the longest pause. A member takes no writes while it makes a
	// hash; with a large database that is to be a thousandth of the time at the most.
	alikeSeldom = 5 * time.Minute
	alikeShare  = 1000
	// alikeReady is the pause after a start, while nothing was compared yet.
	alikeReady = 100 * time.Millisecond
	// alikePatience is for how long promotions wait for others that vote and yet give no
	// hash, as with data too large to make one in time.
	alikePatience = 30 * time.Second
)

// loadDiffering reads what an earlier daemon has found: after a restart there may be too
// few others to find it again.
func (n *Daemon) loadDiffering() {
	why, err := os.ReadFile(n.Paths.EtcdDiffers())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn("cannot read whether etcd's data differs", "err", err)
	}
	if known, err := os.ReadFile(n.Paths.EtcdCompared()); err == nil && len(known) == 0 {
		n.compared.Store(true) // a disk loses writes with the host's power, not with a daemon
	}
	if len(why) == 0 {
		return
	}
	n.mu.Lock()
	n.differs = string(why)
	n.mu.Unlock()
	n.recordEtcdMismatch(string(why), "")
	n.noteCompared()
}

// recordEtcdMismatch records the result of a comparison; an empty text clears the condition.
// The text may be that of an earlier comparison, to which the latest remedy does not apply.
func (n *Daemon) recordEtcdMismatch(text, remedy string) {
	c := api.Condition{Code: api.CodeEtcdData}.CriticalIf(n.differing() != "")
	if message, ok := strings.CutSuffix(text, ": "+remedy); ok {
		text, c.Remedy = message, remedy
	}
	var err error
	if text != "" {
		err = errors.New(text)
	}
	n.RecordCondition(c, err)
}

// differing is why this node's etcd member is distrusted, "" if it is not.
func (n *Daemon) differing() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.differs
}

// barred says why nothing may be promoted on this node until other members are back or
// its own is new, or "".
func (n *Daemon) barred() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.differs != "" || n.compared.Load() {
		return n.differs
	}
	return n.unsure
}

// noteCompared tells Patroni, and the daemon after this one, what is known.
func (n *Daemon) noteCompared() {
	why := n.barred()
	if why == "" && !n.compared.Load() {
		return
	}
	path := n.Paths.EtcdCompared()
	was, err := os.ReadFile(path)
	if err != nil || string(was) != why {
		err = fsx.WriteFile(path, []byte(why), 0o644, fsx.Keep, fsx.Keep)
	}
	n.Problem(api.CodeEtcdCheckFile, err)
}

// alikeLoop compares this node's etcd member with the others until ctx ends.
func (n *Daemon) alikeLoop(ctx context.Context) error {
	var began time.Time // when there was something to compare
	for pause := alikeReady; node.Sleep(ctx, pause); {
		srv := n.etcd.Load()
		ready := false
		if srv != nil {
			st, err := srv.Status(ctx)
			ready = err == nil && st.HasLeader
		}
		switch {
		case ready:
			if began.IsZero() {
				began = time.Now()
			}
			pause = n.compareEtcd(ctx, srv, time.Since(began))
		case n.compared.Load() && !began.IsZero():
			pause = alikeEvery // when etcd has a leader again, others need it first
		default:
			pause = alikeReady
		}
	}
	return nil
}

// compareEtcd makes one comparison, acts on it, and returns the pause until the next.
// tried is for how long this daemon has made them.
func (n *Daemon) compareEtcd(ctx context.Context, srv *embedded.Server, tried time.Duration) time.Duration {
	defer n.noteCompared()
	if n.mixed() {
		n.hasCompared()
		return alikeEvery
	}
	round, cancel := context.WithTimeout(ctx, leadTimeout)
	defer cancel()
	c, err := srv.Compare(round)
	unsure := n.barred()
	shown := decideCompared(c, err, tried, unsure != "")
	pause, enough := alikeEvery, n.compared.Load() || shown
	switch {
	case !enough:
		pause = max(alikeReady, 10*c.Took)
	case !shown: // a primary goes on meanwhile, by a member that its daemon has not yet checked
		pause = alikeSoon
	}
	if enough {
		defer n.hasCompared() // the gate hears first what was found
	}
	if err != nil {
		n.Log.Debug("cannot compare etcd's members", "err", err)
		return pause
	}
	st, err := srv.Status(ctx)
	if err != nil || n.mixed() { // after a start, the others may have answered only now
		return pause
	}
	was := n.differing()
	why, tell := decideAlike(was, c, n.Config.Role == cluster.RoleData, st.IsLeader, enough)
	if why != was || len(n.ProblemsOf(api.CodeEtcdMismatchFile)) > 0 { // a full disk may not have taken it
		n.setDiffering(ctx, why)
	}
	if !enough {
		tell = cmp.Or(tell, unsure) // until more is known
		n.mu.Lock()
		n.unsure = tell
		n.mu.Unlock()
	}
	if ctx.Err() == nil {
		n.recordEtcdMismatch(tell, c.Remedy)
	}
	switch {
	case !enough && tell != "":
		return max(alikeSoon, pause) // others may be back
	case !enough:
		return pause
	case c.Differs != "" || why != "":
		pause = alikeSoon
	}
	return min(max(pause, alikeShare*c.Took), alikeSeldom)
}

// mixed says whether another node that answers runs another version of pgha: the two may
// differ in what they make a hash of.
func (n *Daemon) mixed() bool {
	for _, r := range n.Peers.Lately() {
		if r.Name != n.Config.Name && r.Version != api.Version {
			return true
		}
	}
	return false
}

// hasCompared lets PostgreSQL be promoted on this node.
func (n *Daemon) hasCompared() {
	if !n.compared.Swap(true) && n.keeper != nil {
		n.keeper.Gate.Defer("")
	}
}

// decideCompared says whether a comparison, with its error, is enough for PostgreSQL to
// be promoted here after a start of the daemon. tried is for how long there were some.
//
//  1. It is when it shows whether this member is like a majority.
//  2. With all voters there and no majority nobody will ever know, and somebody must go on.
//  3. Where this one differs from who is there, it waits for those that are away: it may
//     have lost what says that another node is the primary, and what it writes as one may
//     succeed here alone. Where they do not come back, etcd begins anew from one member.
//     unsure says that it has differed before.
//  4. Else the others are busy, and it waits for them, but not for ever.
func decideCompared(c embedded.Comparison, err error, tried time.Duration, unsure bool) bool {
	switch {
	case err == nil && (c.Own != embedded.Unsure || !c.Away):
		return true
	case unsure || err == nil && c.Differs != "":
		return false
	}
	return tried >= alikePatience
}

// decideAlike says why this node's gate is not to heed its etcd member, "" if it is,
// and what this node tells. was is the reason until here.
//
//  1. Only who differs from a majority of all members is distrusted: it tells so itself.
//  2. Only who is known to be like a majority is trusted again. While others are away
//     nothing is known, and it stays as it was.
//  3. Where members differ and there is no majority, everybody goes on, and the leader tells.
//     So does a data node that was not compared since its start: see decideCompared.
func decideAlike(was string, c embedded.Comparison, data, leads, compared bool) (why, tell string) {
	said := fmt.Sprintf("the data of etcd's members differs: %s", c.Differs)
	switch c.Own {
	case embedded.Apart:
		if data {
			said += ", so this node cannot be the primary"
		}
		said += ": " + c.Remedy
		return said, said
	case embedded.Alike:
		return "", ""
	}
	switch {
	case was != "":
		return was, was
	case c.Differs != "" && data && !compared:
		return "", said + ", so PostgreSQL is not promoted here: " + c.Remedy
	case c.Differs != "" && leads:
		return "", said + ": " + c.Remedy
	}
	return "", ""
}

// setDiffering has the gate heed its etcd member no more, because of why, or again.
func (n *Daemon) setDiffering(ctx context.Context, why string) {
	n.mu.Lock()
	n.differs = why
	n.mu.Unlock()
	if n.keeper != nil { // the gate first; whether it can be noted comes after
		n.keeper.Gate.Distrust(why)
	}
	var err error
	if why != "" {
		err = fsx.WriteFile(n.Paths.EtcdDiffers(), []byte(why), 0o600, fsx.Keep, fsx.Keep)
	} else if err = os.Remove(n.Paths.EtcdDiffers()); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	n.PartProblem(ctx, api.CodeEtcdMismatchFile, err)
}
