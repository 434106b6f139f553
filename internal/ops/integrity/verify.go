package integrity

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/pace"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/datacheck"
)

// Options restrict a verification. The zero value verifies every data node at full speed.
type Options struct {
	// PrimaryOnly reads only the primary's pages. The replicas still show what the primary lacks.
	PrimaryOnly bool
	// Without names a replica to leave out.
	Without string

	scheduled bool
	share     pace.Share
	// comparesOnly reads no table on any node.
	comparesOnly bool
}

// participant is a node that takes part in a verification.
type participant struct {
	outcome
	member cluster.Member
	copy   datacheck.Copy
	result scanResult
}

// verification is one run over all participants, of which the primary is the first.
type verification struct {
	Options
	n            *node.Node
	participants []*participant
	excluded     map[string]string // the reasons, by node
	totalBytes   uint64            // of each node, roughly
	pass         string            // see [decidePass]
	notChecked   []string          // in addition to neverChecked
}

// Verify checks the data of the primary and of the replicas that follow it, and stores the result. Damage is not an error.
func Verify(ctx context.Context, n *node.Node, steps ops.Steps, opts Options) (api.DataReport, error) {
	v, err := prepare(ctx, n, opts)
	if err != nil {
		return api.DataReport{}, err
	}
	return v.run(ctx, steps)
}

// prepare chooses the participants.
func prepare(ctx context.Context, n *node.Node, opts Options) (*verification, error) {
	o, err := observeSettled(ctx, n)
	if err != nil {
		return nil, err
	}
	known, err := fetch(ctx, n)
	if err != nil {
		return nil, err
	}
	primary, exists := o.Member(o.Leader)
	if !exists {
		return nil, cluster.Errorf(cluster.CodeConflict, "there is no primary, and a verification needs one: see pgha status")
	}
	v := &verification{Options: opts, n: n, excluded: map[string]string{}, totalBytes: primary.Usage.DatabaseBytes}
	if reason := v.include(ctx, primary, o.Leader, known[o.Leader]); reason != "" {
		remedy := "see pgha status"
		if n.World().Data[o.Leader].Reported == brokenCatalog {
			remedy = "run pgha switchover, and then " + api.RepairCommand
		}
		return nil, cluster.Errorf(cluster.CodeConflict, "the primary %s cannot be verified (%s): %s", o.Leader, reason, remedy)
	}
	for _, m := range o.Members {
		if m.Role != cluster.RoleData || m.Name == o.Leader || m.Name == opts.Without {
			continue
		}
		if reason := v.include(ctx, m, o.Leader, known[m.Name]); reason != "" {
			v.excluded[m.Name] = reason
		}
	}
	if opts.scheduled {
		v.pass = decidePass(n.World(), v.participants)
	}
	return v, nil
}

// observeSettled gives a running replica the time to connect again, as after a restart of the primary.
func observeSettled(ctx context.Context, n *node.Node) (o switchover.Observation, err error) {
	const reconnectTimeout = 8 * time.Second
	isConnecting := func(m switchover.Member) bool { return m.Postgres == api.Replica && !m.Streaming && m.Astray == "" }
	poll.Holds(ctx, time.Second, reconnectTimeout, func() bool {
		o, _, err = switchover.Observe(ctx, n)
		return err != nil || !slices.ContainsFunc(o.Members, isConnecting)
	})
	return o, err
}

// include adds a participant, or returns the reason against it.
func (v *verification) include(ctx context.Context, m switchover.Member, primary string, before api.DataState) (reason string) {
	if reason := exclusionReason(m, primary); reason != "" {
		return reason
	}
	member, err := v.n.Member(m.Name)
	if err != nil {
		return err.Error()
	}
	started := v.n.Clock().Correct(time.Now()).UTC()
	p := &participant{member: member, copy: CopyOn(v.n, member), outcome: outcome{started: started, before: before}}
	p.server, err = p.copy.Inspect(ctx)
	if datacheck.IsCorruption(err) {
		err = errors.Join(err, recordBrokenCatalog(ctx, v.n, m.Name))
	}
	if err != nil {
		return api.OneLine(err.Error())
	}
	if p.server.InRecovery == (m.Name == primary) {
		return "its role has just changed"
	}
	p.byBackup = v.scheduled && !v.comparesOnly && decideSkip(before, p.server.Checksums, p.started)
	p.sizesOnly = p.byBackup || v.comparesOnly || v.PrimaryOnly && m.Name != primary
	v.participants = append(v.participants, p)
	return ""
}

func (v *verification) copies() (copies []datacheck.Copy) {
	for _, p := range v.participants {
		copies = append(copies, p.copy)
	}
	return copies
}

func (v *verification) names() (names []string) {
	for _, p := range v.participants {
		names = append(names, p.member.Name)
	}
	return names
}

func (v *verification) run(ctx context.Context, steps ops.Steps) (api.DataReport, error) {
	subject := api.AndList(v.names())
	if v.PrimaryOnly {
		subject = v.names()[0]
	}
	steps.Report("verifying the data of %s", subject)
	var found datacheck.Findings
	err := ops.Yielding(ctx, steps, func() (err error) {
		found, err = ops.WithProgress(steps, "read so far",
			func() (float64, string) { return v.progress(ctx) },
			func() (datacheck.Findings, error) { return v.findDamage(ctx) })
		return err
	})
	if err != nil {
		return api.DataReport{}, fmt.Errorf("verify the data: %w", err)
	}
	return v.store(ctx, found)
}

func (v *verification) store(ctx context.Context, found datacheck.Findings) (api.DataReport, error) {
	for _, p := range v.participants {
		p.damage, p.compared = found[p.member.Name], len(v.participants) > 1
		p.lacksNode = len(v.participants) < len(v.n.DataNodes())
		p.started = v.earliestStart(p.started)
	}
	stored, err := update(ctx, v.n, func(all states) {
		for _, p := range v.participants {
			all[p.member.Name] = decideState(all[p.member.Name], p.outcome)
		}
	})
	if err != nil {
		return api.DataReport{}, err
	}
	v.recordEvents(stored)
	return v.report(stored), nil
}

// findDamage includes the latest writes for a command. The schedule spares the application that checkpoint.
func (v *verification) findDamage(ctx context.Context) (datacheck.Findings, error) {
	if v.scheduled {
		return v.collectFindings(ctx)
	}
	failure := datacheck.Checkpoint(ctx, v.copies())
	if failure != nil && !errors.Is(failure, datacheck.ErrCheckpoint) {
		return nil, failure
	}
	found, err := v.collectFindings(ctx)
	if err == nil && len(found) == 0 { // no damage explains a failed checkpoint
		return nil, failure
	}
	return found, err
}

func (v *verification) collectFindings(ctx context.Context) (datacheck.Findings, error) {
	horizon, err := v.findHorizon(ctx)
	if err != nil {
		return nil, err
	}
	if err := v.scanAll(ctx, horizon); err != nil {
		return nil, err
	}
	remaining, err := datacheck.RemainingLosses(ctx, v.participants[0].before.Damage, v.copies())
	if err != nil {
		return nil, err
	}
	found := datacheck.Findings{}
	found.Add(remaining...)
	for _, p := range v.participants {
		for _, findings := range p.result.Findings {
			found.Add(findings...)
		}
	}
	if err := v.addLostCommits(ctx, found); err != nil {
		return nil, err
	}
	if !v.comparesOnly {
		if err := v.addTruncations(ctx, horizon, found); err != nil {
			return nil, err
		}
	}
	for _, p := range v.participants {
		if err := p.copy.RequireUnchanged(ctx, p.server); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (v *verification) findHorizon(ctx context.Context) (uint64, error) {
	horizon := uint64(math.MaxUint64)
	for _, p := range v.participants {
		server, err := p.copy.Inspect(ctx)
		if err != nil {
			return 0, err
		}
		horizon = min(horizon, server.Written)
	}
	return horizon, nil
}

// earliestStart dates a resumed verification by its first attempt: nothing is known about later damage in the files read then.
func (v *verification) earliestStart(started time.Time) time.Time {
	for _, p := range v.participants {
		if first := p.result.Started; !first.IsZero() && first.Before(started) {
			started = first
		}
	}
	return started
}

func (v *verification) requestFor(p *participant, horizon uint64) scanRequest {
	req := scanRequest{Nodes: v.names(), Horizon: horizon, Paced: v.scheduled, SizesOnly: p.sizesOnly, Pass: v.pass}
	req.Share = v.share.For(int64(v.totalBytes))
	req.Spread = v.spreadsCheckpoints()
	if v.scheduled { // the size is unknown just after a restart
		req.Share = v.share
	}
	return req
}

// spreadsCheckpoints is false while damage is known, which should be named soon.
func (v *verification) spreadsCheckpoints() bool {
	return v.pass != "" && v.share.For(int64(v.totalBytes)) != pace.Unlimited
}

// scanAll scans the participants concurrently. The first error ends all scans.
func (v *verification) scanAll(ctx context.Context, horizon uint64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	task := scanTask
	if v.comparesOnly {
		task = compareTask
	}
	var scans sync.WaitGroup
	for _, p := range v.participants {
		if v.pass != "" {
			go func() { cancel(p.awaitChange(ctx)) }()
		}
		req := v.requestFor(p, horizon)
		scans.Go(func() {
			result, err := task.RunOn(ctx, v.n, p.member, req)
			if err != nil {
				cancel(fmt.Errorf("%s: %w", p.member.Name, err))
			}
			p.result = result
		})
	}
	scans.Wait()
	return context.Cause(ctx)
}

// awaitChange returns when the server has restarted or changed its role. The attempt would fail at its end, which may be days away.
func (p *participant) awaitChange(ctx context.Context) error {
	const interval = 30 * time.Second
	for poll.Sleep(ctx, interval) {
		if err := p.copy.RequireUnchanged(ctx, p.server); errors.Is(err, datacheck.ErrChanged) {
			return err
		}
	}
	return nil
}

func (v *verification) progress(ctx context.Context) (slowest float64, text string) {
	if v.scheduled {
		return 0, ""
	}
	var parts []string
	for _, p := range v.participants {
		bytes, err := progressTask.RunOn(ctx, v.n, p.member, node.None{})
		if done := uint64(bytes); err == nil && !p.sizesOnly {
			part := float64(done) / float64(max(done, v.totalBytes, 1))
			if len(parts) == 0 || part < slowest {
				slowest = part
			}
			parts = append(parts, config.FormatBytes(done)+" of "+config.FormatBytes(max(done, v.totalBytes))+" on "+p.member.Name)
		}
	}
	return slowest, strings.Join(parts, ", ")
}

func (v *verification) recordEvents(stored states) {
	for _, p := range v.participants {
		switch state := stored[p.member.Name]; {
		case state.DamageText() == p.before.DamageText():
		case state.IsDamaged():
			v.n.Event(api.EventFault, p.member.Name, api.ActorPgha, "its data is damaged: %s", state.DamageText())
		default:
			v.n.Event(api.EventRecovery, p.member.Name, api.ActorPgha, "a verification has found no damage any more")
		}
	}
}

func (v *verification) report(stored states) (r api.DataReport) {
	r.NotChecked = slices.Concat(v.notChecked, neverChecked)
	for _, p := range v.participants {
		r.Nodes = append(r.Nodes, api.NodeData{Node: p.member.Name, Bytes: p.result.Bytes, DataState: stored[p.member.Name]})
	}
	for name, reason := range v.excluded {
		r.Nodes = append(r.Nodes, api.NodeData{Node: name, NotVerified: reason, DataState: stored[name]})
	}
	slices.SortFunc(r.Nodes, func(a, b api.NodeData) int { return strings.Compare(a.Node, b.Node) })
	return r
}
