package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/gate"
)

func TestVerboseFlag(t *testing.T) {
	for args, want := range map[string]bool{
		"switchover n2": false, "switchover n2 --verbose": true, "--verbose switchover n2": true, "switchover --json": true,
		"config --verbose set a=b": true, "status --verbose": true, "token list --verbose": true, "status": false,
	} {
		app, got := newApp(), !want
		stubActions(app.Commands, func(c *cli.Context) error { got = isVerbose(c); return nil })
		if err := app.Run(reorderArgs(app, strings.Fields("pgha "+args))); err != nil || got != want {
			t.Errorf("pgha %s: verbose is %v, error %v", args, got, err)
		}
	}
}

func TestInternalStepsNeedVerbose(t *testing.T) {
	local := startFakeDaemon(t, func(w http.ResponseWriter, _ *http.Request) {
		for _, line := range []api.OperationLine{{Step: "asking Patroni", Detail: true}, {Step: "n2 accepts writes"}, {Done: true}} {
			_ = json.NewEncoder(w).Encode(line)
		}
	})
	all := []string{"asking Patroni", "n2 accepts writes"}
	for verbose, want := range map[bool][]string{false: all[1:], true: all} {
		var got []string
		printf := func(format string, args ...any) { got = append(got, fmt.Sprintf(format, args...)) }
		err := local.OperateLines(t.Context(), "x", api.OperationRequest{}, nil, stepPrinter(verbose, printf))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("verbose %v: %q, error %v", verbose, got, err)
		}
	}
	var got []string
	err := local.Operate(t.Context(), "x", api.OperationRequest{}, nil, func(step string) { got = append(got, step) })
	if err != nil || !slices.Equal(got, all) {
		t.Errorf("a client of the API gets %q, error %v", got, err)
	}
}

func TestFailoverPhasesNeedVerbose(t *testing.T) {
	s := api.Status{Gate: &api.GateStatus{Failovers: []gate.Failover{{From: "n1", To: "n2", Admit: 1605 * time.Millisecond}}}}
	const phases = "n1 -> n2 in 1605 ms (detect 0, fence 0, admit 1605, promote 0, route 0)\n"
	for _, verbose := range []bool{false, true} {
		var out strings.Builder
		printStatus(&out, s, verbose)
		if strings.Contains(out.String(), phases) != verbose {
			t.Errorf("verbose %v: %s", verbose, &out)
		}
	}
}
