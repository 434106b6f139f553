package ops

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// A repeated command cannot show whether it is a retry or a new request. A script therefore names its request, and the record of the
// operation keeps that name.

// maxRequestIDLen leaves room for a UUID with a prefix.
const maxRequestIDLen = 128

// Once returns spec, which must be [Long], with a function that reads the request ID. Requests with one ID complete the work only once.
func Once[In any](spec Spec, requestID func(In) string) Spec {
	spec.requestID = func(req json.RawMessage) string {
		var in In
		if json.Unmarshal(req, &in) != nil {
			return "" // the operation reports the error
		}
		return requestID(in)
	}
	return spec
}

// requestID returns the ID that a script has given to its request and its retries, or "".
func (r *request) requestID() string {
	if r.spec.requestID == nil {
		return ""
	}
	return r.spec.requestID(r.Request)
}

func (r *record) addRequestID(id string) {
	if id != "" && !slices.Contains(r.RequestIDs, id) {
		r.RequestIDs = append(slices.Clone(r.RequestIDs), id)
	}
}

// findCompleted returns the operation that has completed an earlier request with the same ID, or a zero record.
func (r *request) findCompleted(ctx context.Context) (record, error) {
	id := r.requestID()
	if id == "" {
		return record{}, nil
	}
	if len(id) > maxRequestIDLen || !plainWord.MatchString(id) {
		return record{}, cluster.Errorf(cluster.CodeBadRequest, "a request ID has up to %d letters, digits and _.:/@+-", maxRequestIDLen)
	}
	all, err := r.runner.readKnownRecords(ctx)
	if err != nil {
		return record{}, cluster.Errorf(cluster.CodeUnavailable, "cannot check whether the request %s is done (%s): try again", id, err)
	}
	all = slices.DeleteFunc(all, func(rec record) bool { return rec.Kind != r.spec.Name })
	for i, rec := range all {
		all[i] = r.runner.confirm(ctx, rec)
	}
	return decideRetry(all, id, r.spec.commandLine(r.Request))
}

// decideRetry returns the operation that has completed the request id, or a zero record if command may start, resume or follow one.
// records are those of its kind, newest first.
func decideRetry(records []record, id, command string) (record, error) {
	refuse := func(format string, args ...any) (record, error) {
		return record{}, cluster.Errorf(cluster.CodeConflict, "nothing was changed, because "+format, args...)
	}
	const remedy = ": for a new request, choose another ID"
	records = slices.DeleteFunc(slices.Clone(records), record.isRefusal)
	own := slices.IndexFunc(records, func(rec record) bool { return slices.Contains(rec.RequestIDs, id) })
	if own >= 0 && records[own].State == api.OperationDone {
		if records[own].Command != command {
			return refuse("the request %s was another command (%s)"+remedy, id, records[own].Command)
		}
		return records[own], nil
	}
	for i, rec := range records {
		switch {
		case i < own && rec.State == api.OperationDone: // an operator may have completed the work with it
			return refuse("the request %s did not finish, and operation %s (%s) has finished since"+remedy, id, rec.ID, rec.Title())
		case i != own && rec.State == api.OperationRunning: // its record would not keep the ID
			return refuse("operation %s is under way for another request: see pgha operation", rec.ID)
		}
	}
	return record{}, nil
}

// replyCompleted answers a retry with the result of the operation, if its node still has that. It omits the former steps, which would
// read like new work.
func (r *request) replyCompleted(ctx context.Context, done record) api.OperationLine {
	step := fmt.Sprintf("the request %s has already finished at %s (operation %s), so nothing is changed",
		r.requestID(), api.TargetTime(done.Ended), done.ID)
	if r.DryRun {
		return newLastLine(api.Plan{Title: "Nothing to do", Steps: []string{step}, Running: done.ID}, nil, nil)
	}
	r.out(api.OperationLine{Step: step})
	return (&follower{runner: r.runner, id: done.ID, out: func(api.OperationLine) {}}).follow(ctx)
}
