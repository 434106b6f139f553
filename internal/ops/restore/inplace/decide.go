package inplace

import (
	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node/advice"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/rescue"
	"pgha/internal/ops/restore/target"
)

// step is the action that a restore request leads to.
type step string

const (
	stepBegin  step = "begin"
	stepResume step = "go on"
	stepAbort  step = "go back"
	stepDone   step = "nothing" // already in the requested state
)

// request is an operator's restore request with the observed cluster state.
type request struct {
	restoreState
	undo        bool
	to          target.Target // unused for undo
	leader      string        // "" if there is no primary
	gateOwner   string        // the last primary; "" if unknown
	unreachable []string
	paused      bool // Patroni starts no PostgreSQL
	nodeRemoved bool // the restoring node is no longer a member
	// members is set only if a node is unreachable.
	members []api.MemberStatus
	outage  rescue.Outage
}

// decideStep chooses the action for a request. An operation, even if interrupted, must be completed or aborted before the next begins.
func decideStep(req request) (step, error) {
	if req.paused {
		return "", cluster.Errorf(cluster.CodeConflict, "automatic failover is paused, and PostgreSQL would not start again: pgha resume, then repeat")
	}
	if req.Current != nil {
		if next, err := decideWhileUnfinished(req, *req.Current); next != stepBegin {
			return next, err
		}
	}
	last := req.lastApplied()
	restoresWithoutPrimary := !req.undo && req.leader == ""
	switch {
	case req.undo && last == nil:
		return "", cluster.Errorf(cluster.CodeConflict, "there is no restore to undo: this cluster was never restored in place")
	case req.undo && last.Undo:
		return stepDone, nil
	case req.isRescue():
		return stepBegin, nil
	case restoresWithoutPrimary && req.to.IsLatest():
		_, err := rescue.Decide(req.outage) // the reason why this is no rescue
		return "", err
	case len(req.unreachable) > 0:
		return "", cluster.Errorf(cluster.CodeUnavailable, "%s does not answer, and must not return later with its newer data: "+
			"start it, or %s",
			req.unreachable[0], advice.RemoveCommand(req.members, req.unreachable[0]))
	case restoresWithoutPrimary && req.gateOwner == "":
		return "", cluster.Errorf(cluster.CodeConflict, "there is no primary now, and the last one is unknown: see pgha status")
	}
	return stepBegin, nil
}

// decideWhileUnfinished chooses the action for a request that meets the unfinished operation op.
// It returns stepBegin if op is so far advanced that the request may supersede it.
func decideWhileUnfinished(req request, op operation) (step, error) {
	if req.undo {
		switch {
		case req.nodeRemoved:
			return stepAbort, nil // a replica has the former data
		case op.Undo:
			return stepResume, nil
		case op.isBeforeSwap():
			return stepAbort, nil
		case op.Phase == phaseSwap:
			return "", errUnfinished(op)
		}
		return stepBegin, nil
	}
	switch {
	case !op.Undo && op.To == req.to.String():
		return stepResume, nil
	case !op.Undo && op.isOverwriting():
		return stepResume, nil // the former data is lost anyway, so the target may change
	case op.Phase != phaseFollow:
		return "", errUnfinished(op)
	}
	return stepBegin, nil
}

func errUnfinished(op operation) error {
	undoHint := ""
	if op.Phase != phaseSwap && !op.Undo {
		undoHint = ", or cancel with pgha restore undo"
	}
	return cluster.Errorf(cluster.CodeConflict, "%s started at %s and has not finished: resume with %s%s",
		op, message.Time(op.Since), op.resumeCommand(), undoHint)
}
