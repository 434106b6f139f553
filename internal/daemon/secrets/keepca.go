package secrets

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// With the CA would end all connections among the nodes, and no later one would be believed. So
// pgha replaces one that nobody has replaced.
const (
	caLook = 10 * time.Minute // how often that is looked at, and tried again
	caWait = time.Minute      // for who has not followed; other operations wait meanwhile

	caTrustLast  = 30 * 24 * time.Hour  // before its end there is another one
	caSignLast   = 3 * 24 * time.Hour   // and then that signs, whether or not all clients know it
	caAloneLast  = 24 * time.Hour       // nobody who is down holds that up any more
	caFinishLast = 365 * 24 * time.Hour // of the next one: the former is long of no use
)

// decideLast names the step towards another CA that is taken without an operator, "" for none. left
// is how long the one lasts that signs.
func decideLast(phase cluster.CAPhase, left time.Duration) (req api.RotateCARequest) {
	req.Unconfirmed = left < caAloneLast
	switch {
	case phase == cluster.CADone && left < caTrustLast:
		req.Step = api.RotateCAStart
	case phase == cluster.CATrust && left < caSignLast:
		req.Step = api.RotateCASign
	case phase == cluster.CASign && left < caFinishLast:
		req.Step = api.RotateCAFinish
	}
	return req
}

// KeepCA replaces the CA in its last days, on the node that owns the gate.
func (n *Secrets) KeepCA(ctx context.Context, runner *ops.Runner, owns func() bool) error {
	for node.WaitTick(ctx, caLook) {
		trusted, phase := n.Trusted(), cluster.CADone
		if w := n.World(); w.CA != nil {
			phase = w.CA.Phase
		}
		if len(trusted) == 0 || !owns() {
			continue
		}
		step := decideLast(phase, time.Until(trusted[0].NotAfter))
		if step.Step == "" {
			continue
		}
		if _, err := n.planCA(ctx, nil, step); err != nil { // the operation would save the cluster's state first
			n.Log.Warn("the CA ends, and cannot be replaced yet", "step", step.Step, "err", err)
			continue
		}
		req := api.OperationRequest{ID: "last-days-of-the-ca", Actor: api.ActorPgha, Timeout: caWait}
		if _, err := ops.RunUnattended(ctx, runner, api.OpRotateCA, step, req); err != nil {
			return err
		}
	}
	return nil
}
