package daemon

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
)

func TestCauseIsSoughtOnlyDuringFailure(t *testing.T) {
	n := newDaemon(Options{Log: slog.New(slog.DiscardHandler)}, config.Default(), config.State{}).Node
	var cause error
	isFailing := false
	job := causeJob(n, func() bool { return isFailing }, func() string { return "" }, func(context.Context) error { return cause })
	run := func(when string) {
		t.Helper()
		if !job.While() || job.Run(t.Context()) != nil {
			t.Fatalf("the job does not run %s", when)
		}
	}
	run("after the start")
	if job.While() {
		t.Error("the job runs on a healthy node")
	}
	isFailing, cause = true, remedy.With(errors.New("haproxy is missing"), "apt-get install haproxy")
	run("during a failure")
	if c := n.Conditions(); len(c) != 1 || c[0].Command != "apt-get install haproxy" {
		t.Errorf("got %+v", c)
	}
	cause = context.DeadlineExceeded
	run("on a hung disk")
	if c := n.Conditions(); len(c) != 1 || c[0].Command != "apt-get install haproxy" {
		t.Errorf("after an unfinished search: %+v", c)
	}
	isFailing, cause = false, nil
	run("while its condition lasts")
	if job.While() || len(n.Conditions()) > 0 {
		t.Errorf("after the repair: %+v", n.Conditions())
	}
}
