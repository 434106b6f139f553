package daemon

import (
	"strings"
	"testing"

	"pgha/api"
)

func TestRestoreWithRequestIDRunsOnce(t *testing.T) {
	const first = `{"to":"latest","request_id":"job-1"}`
	r := newOperationRig(t, startPlainEtcd(t), declaredOperations()["restore"], first, true)
	expect := func(what, request string, req api.OperationRequest, starts int32, result string) {
		t.Helper()
		r.request = request
		end := <-r.send(t.Context(), req)
		if end.Error != nil || r.starts.Load() != starts || !strings.Contains(string(end.Result), result) {
			t.Fatalf("%s: %d starts, result %s, error %v", what, r.starts.Load(), end.Result, end.Error)
		}
	}
	running := r.send(t.Context(), detached)
	following := r.send(t.Context(), api.OperationRequest{ID: "retry", Detach: true})
	close(r.release)
	<-running
	<-following
	expect("a retry", first, detached, 1, "the result")
	expect("its plan", first, api.OperationRequest{DryRun: true}, 1, "already finished")
	r.awaitEnd()
	r.startDaemon()
	expect("a retry after a restart", first, detached, 1, "null")
	expect("no ID", `{"to":"latest"}`, detached, 2, "the result")
	expect("another ID", `{"to":"latest","request_id":"job-2"}`, detached, 3, "the result")
	expect("a late retry", first, detached, 3, "null")

	r.n.SetEtcd(nil, nil)
	if end := <-r.send(t.Context(), detached); end.Error == nil || !strings.Contains(end.Error.Message, "cannot check") {
		t.Errorf("without the records: %+v", end)
	}
}

func TestResumedRestoreKeepsRequestID(t *testing.T) {
	r := newOperationRig(t, startPlainEtcd(t), declaredOperations()["restore"], `{"to":"latest","request_id":"job-1"}`, true)
	r.send(t.Context(), detached)
	r.crashDaemon()
	r.awaitEnd()
	close(r.release)
	if end := <-r.send(t.Context(), detached); end.Error != nil || r.starts.Load() != 1 {
		t.Errorf("%d starts, error %v", r.starts.Load(), end.Error)
	}
}
