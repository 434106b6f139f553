package ops

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestDecideState(t *testing.T) {
	failure := errors.New("no space")
	for _, c := range []struct {
		err, cause error
		want       api.OperationState
	}{
		{nil, nil, api.OperationDone},
		{nil, ErrInterrupted, api.OperationDone},
		{failure, nil, api.OperationFailed},
		{failure, ErrInterrupted, api.OperationCanceled},
		{failure, fmt.Errorf("%w within 1s", errTimeout), api.OperationCanceled},
		{failure, stall.ErrStalled, api.OperationFailed},
		{failure, errRequestGone, api.OperationCanceled},
		{node.ErrUnresponsive, ErrInterrupted, api.OperationCanceled},
		{failure, errDaemonStops, api.OperationInterrupted},
		{failure, errLockLost, api.OperationInterrupted},
		{failure, errYielded, api.OperationInterrupted},
		{fmt.Errorf("n2 %w", node.ErrUnresponsive), nil, api.OperationInterrupted},
		{cluster.Errorf(cluster.CodeUnavailable, "copy: %s", node.ErrDaemonStopping), nil, api.OperationInterrupted},
		{ErrNotReady, nil, api.OperationInterrupted},
	} {
		if got := decideState(c.err, c.cause); got != c.want {
			t.Errorf("error %v, cause %v: %s, want %s", c.err, c.cause, got, c.want)
		}
	}
}

func TestDecideResume(t *testing.T) {
	ended := func(state api.OperationState, inherited bool) func(*resumeFacts) {
		return func(f *resumeFacts) { f.last, f.inherited = api.Operation{State: state}, inherited }
	}
	for name, c := range map[string]struct {
		change           func(*resumeFacts)
		resume, rollBack bool
	}{
		"interrupted":                    {func(*resumeFacts) {}, true, true},
		"another operation has the lock": {func(f *resumeFacts) { f.locked = true }, false, false},
		"the operator still has time":    {func(f *resumeFacts) { f.unlockedFor = time.Second }, false, false},
		"this node cannot do it":         {func(f *resumeFacts) { f.work.Run = nil }, false, false},
		"a needed node is down":          {func(f *resumeFacts) { f.nodesAnswer = false }, false, true},
		"failed by itself":               {ended(api.OperationFailed, false), false, true},
		"failed when this daemon died":   {ended(api.OperationFailed, true), true, true},
		"canceled, then a reboot":        {ended(api.OperationCanceled, true), false, true},
		"not yet known to be lost":       {ended(api.OperationRunning, true), false, true},
		"left by an older version":       {ended("", true), true, true},
	} {
		work := Unfinished{Delay: time.Minute, Run: func(context.Context, *Run) (any, error) { return nil, nil }}
		f := resumeFacts{work: work, unlockedFor: time.Minute, nodesAnswer: true}
		f.last = api.Operation{State: api.OperationInterrupted, Resumes: true}
		c.change(&f)
		resume := decideResume(f)
		f.work.RollsBack = true
		if rollBack := decideResume(f); resume != c.resume || rollBack != c.rollBack {
			t.Errorf("%s: resumes: %t, rolls back: %t", name, resume, rollBack)
		}
	}
}

func TestDecideAttach(t *testing.T) {
	repeated, planned := api.OperationRequest{Detach: true}, api.OperationRequest{Detach: true, Attach: "a"}
	for name, c := range map[string]struct {
		req       api.OperationRequest
		earlier   api.OperationState
		canResume bool
		want      string
	}{
		"running":                      {repeated, api.OperationRunning, false, "a"},
		"a client of the released API": {api.OperationRequest{}, api.OperationRunning, false, ""},
		"done before the command":      {repeated, api.OperationDone, false, ""},
		"done during the prompt":       {planned, api.OperationDone, false, "a"},
		"canceled during the prompt":   {planned, api.OperationCanceled, false, "a"},
		"still waits for a resumption": {planned, api.OperationInterrupted, true, ""},
	} {
		if got := decideAttach(c.req, api.Operation{ID: "a", State: c.earlier}, c.canResume); got != c.want {
			t.Errorf("%s: it follows %q, want %q", name, got, c.want)
		}
	}
}

func TestDecideLost(t *testing.T) {
	for name, c := range map[string]struct {
		answers, holdsLock bool
		silentFor          time.Duration
		want               bool
	}{
		"restarted, and its old lock remains": {true, true, 0, true},
		"missed one request":                  {false, false, time.Second, false},
		"cut off from this node only":         {false, true, time.Hour, false},
		"off":                                 {false, false, lostTimeout, true},
	} {
		if got := decideLost(c.answers, c.holdsLock, c.silentFor); got != c.want {
			t.Errorf("%s: lost: %t", name, got)
		}
	}
}

func TestScheduledWorkDisplacesNoResult(t *testing.T) {
	var all []record
	for range maxResults + 3 {
		all = append(all, record{Operation: api.Operation{Automatic: true, State: api.OperationDone}})
	}
	all = append(all,
		record{Operation: api.Operation{ID: "kept", Actor: "ann@n1", State: api.OperationFailed}},
		record{Operation: api.Operation{ID: "kept", Automatic: true, State: api.OperationRunning}})
	if expired := expiredRecords(all); len(expired) != 3 || indexOf(expired, "kept") >= 0 {
		t.Errorf("expired: %+v", expired)
	}
}

func TestTranscriptKeepsTheNewestLines(t *testing.T) {
	var steps transcript
	for i := range maxLines + 5 {
		steps.add(api.OperationLine{Step: strconv.Itoa(i)})
	}
	steps.add(api.OperationLine{Done: true})
	want := 5
	for part := (excerpt{}); part.End == nil; {
		part, _ = steps.read(part.Next)
		for _, line := range part.Lines {
			if line.Step != strconv.Itoa(want) {
				t.Fatalf("line %q, want %d", line.Step, want)
			}
			want++
		}
	}
	if want != maxLines+5 {
		t.Errorf("the last line came before line %d", want)
	}
}

func TestCommandLineKeepsTextAsText(t *testing.T) {
	for _, value := range []string{"orders", "10 min ago", `it's "$(id)"; *`, "a\n", "~", "#1", "größe"} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", string(CommandLine("printf [%s]").Arg(value))).Output()
		if err != nil || string(out) != "["+value+"]" {
			t.Errorf("a shell reads %q as %q: %v", value, out, err)
		}
	}
}

func TestEndOfOperationBeginsWithItsKind(t *testing.T) {
	for _, state := range []api.OperationState{api.OperationDone, api.OperationFailed} {
		if text := describeEnd(api.Operation{Kind: "import", State: state}); !strings.HasPrefix(text, "import ") {
			t.Errorf("the audit log would miss %q", text)
		}
	}
}
