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

// caPlan is what a request means in the present phase.
type caPlan int

const (
	caRefuse caPlan = iota
	caAwait         // it was begun before: wait until all have followed
	caStart
	caSign
	caBack
	caDrop
)

// rotationFacts is what the decision about a request goes by.
type rotationFacts struct {
	phase   cluster.CAPhase
	signed  bool     // the next CA has signed, now or before it was taken back
	behind  []string // members that have not confirmed the present state
	joining []string // members that are just joining
	former  []string // of past generations, that may come back as they were
}

// decideRotation says what a request does, or why it is refused.
func decideRotation(f rotationFacts, step string) (caPlan, string) {
	phase, behind, joining := f.phase, f.behind, f.joining
	if len(joining) > 0 && step != api.RotateCABack {
		return caRefuse, fmt.Sprintf("%s is just joining: wait until it is a member, or take it out, and repeat", strings.Join(joining, " and "))
	}
	waits := fmt.Sprintf("not every member has confirmed the step before (%s): bring it up, run pgha rotate ca%s again, and then this", strings.Join(behind, ", "), node.CAFlag(phase))
	switch step {
	case api.RotateCAStart:
		switch {
		case phase == cluster.CATrust:
			return caAwait, ""
		case phase == cluster.CASign:
			return caRefuse, "a replacement of the CA is under way, and the new one signs already: end it with pgha rotate ca --finish, or go back with --back"
		case len(behind) > 0:
			return caRefuse, fmt.Sprintf("not every member has confirmed the end of the last replacement (%s): bring it up, run pgha rotate ca --finish again, and then this", strings.Join(behind, ", "))
		}
		return caStart, ""
	case api.RotateCASign:
		switch {
		case phase == cluster.CASign:
			return caAwait, ""
		case phase == cluster.CADone:
			return caRefuse, "no replacement of the CA is under way: begin one with pgha rotate ca"
		case len(behind) > 0:
			return caRefuse, waits
		}
		return caSign, ""
	case api.RotateCAFinish:
		switch {
		case phase == cluster.CADone && len(behind) > 0:
			return caAwait, ""
		case phase == cluster.CADone:
			return caRefuse, "no replacement of the CA is under way: begin one with pgha rotate ca"
		case phase == cluster.CATrust:
			return caRefuse, "the new CA does not sign yet: give clients the file of both (pgha cert ca), then run pgha rotate ca --sign"
		case len(behind) > 0:
			return caRefuse, waits
		case len(f.former) > 0:
			return caRefuse, formerBack(f.former, step)
		}
		return caDrop, ""
	case api.RotateCABack:
		switch {
		case phase == cluster.CASign:
			return caBack, ""
		case phase == cluster.CATrust && !f.signed:
			return caDrop, "" // nobody has a certificate of the next
		case phase == cluster.CATrust && len(joining) > 0:
			return caRefuse, fmt.Sprintf("%s is just joining, maybe by the CA that would be trusted no more: wait until it is a member, or take it out, and repeat", strings.Join(joining, " and "))
		case phase == cluster.CATrust && len(behind) > 0:
			return caAwait, "" // they may have certificates of the next
		case phase == cluster.CATrust && len(f.former) > 0:
			return caRefuse, formerBack(f.former, step)
		case phase == cluster.CATrust:
			return caDrop, ""
		}
		return caRefuse, "there is nothing to go back from: one CA is trusted, and it signs"
	}
	return caRefuse, fmt.Sprintf("%q is no step: use %s, %s, %s or %s", step, api.RotateCAStart, api.RotateCASign, api.RotateCAFinish, api.RotateCABack)
}

// formerBack says why a CA cannot be dropped while nodes of a past generation
// have certificates of it: nobody could tell them that they were replaced, and
// enough of them would serve as the cluster that they were.
func formerBack(former []string, step string) string {
	return fmt.Sprintf("%s, of a generation that was replaced, could come back with certificates of the CA that is to be dropped, would be refused before it hears that it was replaced, and could serve on: destroy each such machine, or run pgha reset on it, and then give pgha rotate ca%s --former-destroyed",
		strings.Join(former, " and "), caFlags[step])
}

// caFlags says how a step is asked for.
var caFlags = map[string]string{api.RotateCAStart: "", api.RotateCASign: " --sign", api.RotateCAFinish: " --finish", api.RotateCABack: " --back"}

// rotateCA is the operation behind pgha rotate ca. Its steps stand in etcd, and
// every node follows by itself: the operation only takes them, and waits.
func (n *Secrets) rotateCA(ctx context.Context, _ *node.Node, o *ops.Run, req api.RotateCARequest) (api.RotateCAResult, error) {
	state, err := n.Step(ctx, o, req)
	if err != nil {
		return api.RotateCAResult{}, err
	}
	again := "pgha rotate ca" + caFlags[req.Step]
	if req.Step == api.RotateCABack { // there is nothing more to step back
		again = "pgha rotate ca" + node.CAFlag(state.Phase)
	}
	o.Leaves("%s; every node follows by itself as soon as it can, and %s goes on waiting for that", node.DescribeCA(state), again)
	n.Wake()
	what := map[cluster.CAPhase]string{
		cluster.CATrust: "it trusts both CAs, in every part",
		cluster.CASign:  "its certificates are of the new CA, in every part",
		cluster.CADone:  "it trusts one CA alone, in every part",
	}[state.Phase]
	_, err = n.awaitTaken(ctx, o, what, func(cluster.Member) bool { return true },
		func(t cluster.Taken) bool { return t.CA >= state.Step }, false)
	var late *notTaken
	if errors.As(err, &late) {
		return api.RotateCAResult{}, late.refusal(ctx, "this step is not done until every member has confirmed it; "+again+" goes on waiting, and a node that is gone for good is taken out with pgha member remove")
	}
	if err != nil {
		return api.RotateCAResult{}, err
	}
	r := api.RotateCAResult{Phase: state.Phase, Next: node.CANextStep(state.Phase)}
	cas, err := pki.TrustedCAs(state.Trust())
	if err != nil {
		return api.RotateCAResult{}, err
	}
	for _, ca := range cas {
		r.Trusted = append(r.Trusted, api.CAReport{Fingerprint: ca.Fingerprint, NotAfter: ca.NotAfter})
	}
	o.Say("every member has confirmed: %s", node.DescribeCA(state))
	if r.Next != "" {
		o.Say("next: %s", r.Next)
	}
	return r, nil
}

// absent names those of former that are not members at the same address.
func absent(former, members []cluster.Member) (out []string) {
	for _, f := range former {
		if !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Name == f.Name && m.Addr == f.Addr }) {
			out = append(out, fmt.Sprintf("%s (%s)", f.Name, f.Addr))
		}
	}
	return out
}

// Step writes the next state, if the request means one, and returns the state
// that the members are to follow.
func (n *Secrets) Step(ctx context.Context, o *ops.Run, req api.RotateCARequest) (*cluster.CAState, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	store, err := n.Store()
	if err != nil {
		return nil, err
	}
	plan, state, rev, err := n.judgeCA(ctx, store, req)
	if err != nil {
		return nil, err
	}
	if plan == caAwait {
		o.Say("goes on: %s", node.DescribeCA(state))
		return state, nil
	}
	next, err := n.nextCAState(*state, plan)
	if err != nil {
		return nil, err
	}
	next.By, next.At = o.Actor(), time.Now()
	if err := store.PutCAState(ctx, *n.EncryptionKey, next, rev); err != nil {
		return nil, err
	}
	o.Say("%s", node.DescribeCA(&next))
	n.Event(api.EventSecrets, "", o.Actor(), "the CA: %s", node.DescribeCA(&next))
	if plan == caSign || plan == caBack {
		return &next, n.revokeForCA(ctx, o, store)
	}
	return &next, nil
}

// judgeCA says what a step of the rotation comes to now, with the state before it.
func (n *Secrets) judgeCA(ctx context.Context, store *cluster.Store, req api.RotateCARequest) (what caPlan, state *cluster.CAState, rev int64, err error) {
	last, err := n.caStep()
	if err != nil {
		return what, nil, 0, err
	}
	state, rev, err = store.CAState(ctx, n.EncryptionKey)
	// After etcd was put back from a snapshot the nodes' files are what is right.
	lost := err == nil && last > 0 && (state == nil || state.Step < last)
	if err == nil && (state == nil || lost) {
		state, err = n.ownCAState(last)
	}
	if err != nil {
		return what, nil, 0, err
	}
	members, _, err := store.Members(ctx)
	if err != nil {
		return what, nil, 0, err
	}
	taken, err := store.TakenBy(ctx)
	if err != nil {
		return what, nil, 0, err
	}
	var behind, joining []string
	for _, m := range members {
		if m.State == cluster.StateJoining {
			joining = append(joining, m.Name)
		}
		if taken[m.Name].CA < state.Step && !lost && !req.Unconfirmed {
			behind = append(behind, m.Name)
		}
	}
	facts := rotationFacts{phase: state.Phase, signed: state.Signed, behind: behind, joining: joining}
	if !req.FormerDestroyed {
		former, err := n.host.Former(ctx)
		if err != nil {
			return what, nil, 0, err
		}
		facts.former = absent(former, members) // they may come back
	}
	what, why := decideRotation(facts, req.Step)
	if what == caRefuse {
		err = &cluster.Error{Code: cluster.CodeConflict, Message: why}
	}
	return what, state, rev, err
}

// revokeForCA revokes the join tokens, which name the CA that signed before.
func (n *Secrets) revokeForCA(ctx context.Context, o *ops.Run, store *cluster.Store) error {
	ids, err := store.RevokeTokens(ctx)
	if len(ids) > 0 {
		o.Say("join tokens %s are revoked: they name the other CA; make new ones when every member has confirmed", strings.Join(ids, ", "))
	}
	return err
}

// ownCAState is the state that this node's files are in: of a cluster that has
// the CA that init has made, or that has lost what etcd knew.
func (n *Secrets) ownCAState(step int64) (*cluster.CAState, error) {
	trust, err := n.PKI.Trust()
	if err != nil {
		return nil, err
	}
	certs, err := pki.Trusted(trust)
	if err != nil {
		return nil, err
	}
	if len(certs) > 1 {
		return nil, &cluster.Error{Code: cluster.CodeConflict, Message: "etcd was put back to before the replacement of the CA that these nodes are in the middle of: put back a snapshot of etcd from later (pgha snapshot list)"}
	}
	key, err := os.ReadFile(n.Paths.SealedCAKey())
	if err != nil {
		return nil, fmt.Errorf("read CA key: %w", err)
	}
	return &cluster.CAState{Step: step, Phase: cluster.CADone, Certs: certs, Keys: [][]byte{key}}, nil
}

func (n *Secrets) nextCAState(s cluster.CAState, plan caPlan) (cluster.CAState, error) {
	switch plan {
	case caSign:
		return s.Sign()
	case caBack:
		return s.Back()
	case caDrop:
		return s.Drop()
	}
	ca, err := pki.NewCA(n.State.ClusterID, n.State.ClusterName, time.Now())
	if err != nil {
		return s, err
	}
	key, err := ca.KeyPEM()
	if err != nil {
		return s, err
	}
	sealed, err := cluster.SealCAKey(*n.EncryptionKey, n.State.ClusterID, key)
	if err != nil {
		return s, err
	}
	return s.Start(ca.CertPEM(), sealed)
}
