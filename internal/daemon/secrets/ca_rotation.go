package secrets

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// caAction is the action that a request causes in the current phase.
type caAction int

const (
	caRefuse caAction = iota
	caAwait           // already started: wait for all members to confirm
	caStart
	caSign
	caRollBack
	caDrop
)

// rotationFacts is the input of decideRotation.
type rotationFacts struct {
	phase       cluster.CAPhase
	signed      bool     // the new CA has signed, even if that step was rolled back
	unconfirmed []string // members that have not confirmed the current state
	joining     []string // members that are still joining
	former      []string // members of past generations that may return unchanged
}

// decideRotation returns the action for a requested step, or the reason to refuse it.
func decideRotation(f rotationFacts, step string) (caAction, string) {
	phase, unconfirmed, joining := f.phase, f.unconfirmed, f.joining
	if len(joining) > 0 && step != api.RotateCABack {
		return caRefuse, fmt.Sprintf("%s is still joining: wait until it is a member, or remove it, and try again",
			strings.Join(joining, " and "))
	}
	unconfirmedMsg := fmt.Sprintf("not every member has confirmed the step before (%s): start those members, "+
		"run pgha rotate ca%s again, then repeat this command",
		strings.Join(unconfirmed, ", "), node.CAFlag(phase))
	switch step {
	case api.RotateCAStart:
		switch {
		case phase == cluster.CATrust:
			return caAwait, ""
		case phase == cluster.CASign:
			return caRefuse, "a CA rotation is in progress, and the new CA already signs: complete it with pgha rotate ca --finish, " +
				"or roll back with --back"
		case len(unconfirmed) > 0:
			return caRefuse, fmt.Sprintf("not every member has confirmed the end of the last rotation (%s): start those members, "+
				"run pgha rotate ca --finish again, then repeat this command",
				strings.Join(unconfirmed, ", "))
		}
		return caStart, ""
	case api.RotateCASign:
		switch {
		case phase == cluster.CASign:
			return caAwait, ""
		case phase == cluster.CADone:
			return caRefuse, "no CA rotation is in progress: begin one with pgha rotate ca"
		case len(unconfirmed) > 0:
			return caRefuse, unconfirmedMsg
		}
		return caSign, ""
	case api.RotateCAFinish:
		switch {
		case phase == cluster.CADone && len(unconfirmed) > 0:
			return caAwait, ""
		case phase == cluster.CADone:
			return caRefuse, "no CA rotation is in progress: begin one with pgha rotate ca"
		case phase == cluster.CATrust:
			return caRefuse, "the new CA does not sign yet: give clients the file with both CAs (pgha cert ca), " +
				"then run pgha rotate ca --sign"
		case len(unconfirmed) > 0:
			return caRefuse, unconfirmedMsg
		case len(f.former) > 0:
			return caRefuse, formerNodesRefusal(f.former, step)
		}
		return caDrop, ""
	case api.RotateCABack:
		switch {
		case phase == cluster.CASign:
			return caRollBack, ""
		case phase == cluster.CATrust && !f.signed:
			return caDrop, "" // the new CA has issued no certificates
		case phase == cluster.CATrust && len(joining) > 0:
			return caRefuse, fmt.Sprintf("%s is still joining, possibly with the CA that would be dropped: "+
				"wait until it is a member, or remove it, and try again",
				strings.Join(joining, " and "))
		case phase == cluster.CATrust && len(unconfirmed) > 0:
			return caAwait, "" // they may have certificates from the new CA
		case phase == cluster.CATrust && len(f.former) > 0:
			return caRefuse, formerNodesRefusal(f.former, step)
		case phase == cluster.CATrust:
			return caDrop, ""
		}
		return caRefuse, "there is nothing to go back from: one CA is trusted, and it signs"
	}
	return caRefuse, fmt.Sprintf("%q is not a step: use %s, %s, %s or %s",
		step, api.RotateCAStart, api.RotateCASign, api.RotateCAFinish, api.RotateCABack)
}

// formerNodesRefusal explains why a CA cannot be dropped while nodes of a past generation have its certificates. They could not
// learn that they were replaced, and a quorum of them would serve as the old cluster (split-brain).
func formerNodesRefusal(former []string, step string) string {
	return fmt.Sprintf("%s, of a replaced generation, could return with certificates of the CA that is to be dropped, "+
		"never learn that it was replaced, and cause split-brain: destroy each such machine, or run pgha reset on it, "+
		"and then run pgha rotate ca%s --former-destroyed",
		strings.Join(former, " and "), caFlags[step])
}

// caFlags maps each step to its CLI flag.
var caFlags = map[string]string{api.RotateCAStart: "", api.RotateCASign: " --sign",
	api.RotateCAFinish: " --finish", api.RotateCABack: " --back"}

// rotateCA implements pgha rotate ca. It only writes the step to etcd and waits; every node applies the step on its own.
func (m *Manager) rotateCA(ctx context.Context, _ *node.Node, o *ops.Run, req api.RotateCARequest) (api.RotateCAResult, error) {
	state, err := m.AdvanceRotation(ctx, o, req)
	if err != nil {
		return api.RotateCAResult{}, err
	}
	return m.awaitRotation(ctx, o, state)
}

func rotationCommand(req api.RotateCARequest) ops.CommandLine {
	return ops.CommandLine("pgha rotate ca"+caFlags[req.Step]).Flag("former-destroyed", req.FormerDestroyed)
}

// unfinishedRotation returns the wait for a step that is stored, and that the members apply by themselves.
func (m *Manager) unfinishedRotation(step *int64) *ops.Unfinished {
	state := m.n.World().CA
	if step == nil || state == nil || state.Step != *step {
		return nil
	}
	return &ops.Unfinished{Watches: true, Delay: ops.CommandDelay, Run: func(ctx context.Context, o *ops.Run) (any, error) {
		return m.awaitRotation(ctx, o, state)
	}}
}

// awaitRotation waits until every member has applied the state.
func (m *Manager) awaitRotation(ctx context.Context, o *ops.Run, state *cluster.CAState) (api.RotateCAResult, error) {
	resumeCommand := "pgha rotate ca" + node.CAFlag(state.Phase) // repeating --back would roll back a further step
	o.ContinueWith(resumeCommand)
	o.SaveResumePoint(state.Step)
	o.IfAborted("%s; every node applies this step automatically, and %s resumes waiting", node.DescribeCA(state), resumeCommand)
	m.n.Wake()
	doneMsg := map[cluster.CAPhase]string{
		cluster.CATrust: "all services trust both CAs",
		cluster.CASign:  "all services use certificates from the new CA",
		cluster.CADone:  "all services trust only one CA",
	}[state.Phase]
	_, err := m.waitForConfirmations(ctx, o, doneMsg, func(cluster.Member) bool { return true },
		func(t cluster.RotationProgress) bool { return t.CA >= state.Step }, false)
	var timeout *unconfirmedError
	if errors.As(err, &timeout) {
		return api.RotateCAResult{}, timeout.toOperationError(ctx, "this step is not done until every member has confirmed it; "+
			resumeCommand+" resumes waiting; remove a permanently lost node with pgha member remove")
	}
	if err != nil {
		return api.RotateCAResult{}, err
	}
	r := api.RotateCAResult{Phase: state.Phase, Next: node.CANextStep(state.Phase)}
	cas, err := pki.TrustedCAs(state.TrustPEM())
	if err != nil {
		return api.RotateCAResult{}, err
	}
	for _, ca := range cas {
		r.Trusted = append(r.Trusted, api.CAReport{Fingerprint: ca.Fingerprint, NotAfter: ca.NotAfter})
	}
	o.Report("every member has confirmed: %s", node.DescribeCA(state))
	if r.Next != "" {
		o.Report("next: %s", r.Next)
	}
	return r, nil
}

// absentMembers lists the nodes in former that are not members at the same address.
func absentMembers(former, members []cluster.Member) (out []string) {
	for _, f := range former {
		if !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Name == f.Name && m.Addr == f.Addr }) {
			out = append(out, fmt.Sprintf("%s (%s)", f.Name, f.Addr))
		}
	}
	return out
}

// AdvanceRotation writes the next CA state if the request calls for it, and returns the state that the members must apply.
func (m *Manager) AdvanceRotation(ctx context.Context, o *ops.Run, req api.RotateCARequest) (*cluster.CAState, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	store, err := m.n.Store()
	if err != nil {
		return nil, err
	}
	decision, err := m.evaluateRotation(ctx, store, req)
	if err != nil {
		return nil, err
	}
	action, state := decision.action, decision.state
	if action == caAwait {
		o.Report("resuming: %s", node.DescribeCA(state))
		return state, nil
	}
	next, err := m.nextCAState(*state, action)
	if err != nil {
		return nil, err
	}
	next.By, next.At = o.Actor(), time.Now()
	if err := store.PutCAState(ctx, *m.n.EncryptionKey, next, decision.rev); err != nil {
		return nil, err
	}
	o.Report("%s", node.DescribeCA(&next))
	m.n.Event(api.EventSecrets, "", o.Actor(), "the CA: %s", node.DescribeCA(&next))
	if action == caSign || action == caRollBack {
		return &next, m.revokeJoinTokens(ctx, o, store)
	}
	return &next, nil
}

// caDecision is the action for a request, with the CA state that it is based on and the revision of that state.
type caDecision struct {
	action caAction
	state  *cluster.CAState
	rev    int64
}

func (m *Manager) evaluateRotation(ctx context.Context, store *cluster.Store, req api.RotateCARequest) (caDecision, error) {
	if err := m.n.RequireClock(ctx); err != nil {
		return caDecision{}, err
	}
	last, err := m.appliedCAStep()
	if err != nil {
		return caDecision{}, err
	}
	state, rev, err := store.CAState(ctx, m.n.EncryptionKey)
	// After etcd is restored from a snapshot, the nodes' files are authoritative.
	etcdRolledBack := err == nil && last > 0 && (state == nil || state.Step < last)
	if err == nil && (state == nil || etcdRolledBack) {
		state, err = m.localCAState(last)
	}
	if err != nil {
		return caDecision{}, err
	}
	members, _, err := store.Members(ctx)
	if err != nil {
		return caDecision{}, err
	}
	confirmed, err := store.RotationProgressByNode(ctx)
	if err != nil {
		return caDecision{}, err
	}
	var unconfirmed, joining []string
	for _, member := range members {
		if member.State == cluster.StateJoining {
			joining = append(joining, member.Name)
		}
		if confirmed[member.Name].CA < state.Step && !etcdRolledBack && !req.Unconfirmed {
			unconfirmed = append(unconfirmed, member.Name)
		}
	}
	facts := rotationFacts{phase: state.Phase, signed: state.Signed, unconfirmed: unconfirmed, joining: joining}
	if !req.FormerDestroyed {
		former, err := m.deps.SelfFence.ReadLostMembers(ctx)
		if err != nil {
			return caDecision{}, err
		}
		facts.former = absentMembers(former, members) // they may come back
	}
	action, reason := decideRotation(facts, req.Step)
	if action == caRefuse {
		err = &cluster.Error{Code: cluster.CodeConflict, Message: reason}
	}
	return caDecision{action, state, rev}, err
}

// revokeJoinTokens revokes all join tokens, because they pin the previous signing CA.
func (m *Manager) revokeJoinTokens(ctx context.Context, o *ops.Run, store *cluster.Store) error {
	ids, err := store.RevokeTokens(ctx)
	if len(ids) > 0 {
		o.Report("join tokens %s are revoked: they name the other CA; make new ones when every member has confirmed", strings.Join(ids, ", "))
	}
	return err
}

// localCAState builds the CA state from this node's files, for a cluster that still has its initial CA or whose state in etcd was lost.
func (m *Manager) localCAState(step int64) (*cluster.CAState, error) {
	trust, err := m.n.PKI.TrustPEM()
	if err != nil {
		return nil, err
	}
	certs, err := pki.SplitTrustFile(trust)
	if err != nil {
		return nil, err
	}
	if len(certs) > 1 {
		return nil, &cluster.Error{Code: cluster.CodeConflict,
			Message: "etcd was restored to a state before the current CA rotation: restore a later etcd snapshot (pgha snapshot list)"}
	}
	key, err := os.ReadFile(m.n.Paths.SealedCAKey())
	if err != nil {
		return nil, fmt.Errorf("read CA key: %w", err)
	}
	return &cluster.CAState{Step: step, Phase: cluster.CADone, Certs: certs, Keys: [][]byte{key}}, nil
}

func (m *Manager) nextCAState(s cluster.CAState, action caAction) (cluster.CAState, error) {
	switch action {
	case caSign:
		return s.SignWithNew()
	case caRollBack:
		return s.SignWithOld()
	case caDrop:
		return s.DropInactive()
	}
	ca, err := pki.NewCA(m.n.State.ClusterID, m.n.State.ClusterName, time.Now())
	if err != nil {
		return s, err
	}
	key, err := ca.KeyPEM()
	if err != nil {
		return s, err
	}
	encrypted, err := cluster.EncryptCAKey(*m.n.EncryptionKey, m.n.State.ClusterID, key)
	if err != nil {
		return s, err
	}
	return s.StartRotation(ca.CertPEM(), encrypted)
}
