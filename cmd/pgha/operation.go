package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"os/user"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/reasons"
)

// noTimeout describes the default of every --timeout.
const noTimeout = "none, but it ends if it stalls"

var timeoutFlag = &cli.DurationFlag{Name: "timeout", Usage: "cancel the operation after this long, and report the state that it leaves",
	DefaultText: noTimeout}

// dryRunFlag is shared by the commands that change state.
var dryRunFlag = &cli.BoolFlag{Name: "dry-run", Usage: "show the plan and change nothing"}

// operationFlags are the flags common to operations.
var operationFlags = []cli.Flag{timeoutFlag, yesFlag, jsonFlag, dryRunFlag}

// performAndShowStatus runs an operation on the local daemon, and ends with its result and the cluster's health.
func performAndShowStatus[In, Out any](c *cli.Context, op api.Op[In, Out], req In) error {
	_, raw, err := perform(c, newProgress(), op, req)
	if err != nil {
		return err
	}
	if text := describeResult(req, raw); text != "" && !c.Bool("json") {
		say(c.App.Writer, "%s", api.Printable(text))
	}
	return printOutcome(c, string(op), raw)
}

// showPlan fetches and prints an operation's plan.
func showPlan[In, Out any](c *cli.Context, op api.Op[In, Out], req In) error {
	p, err := fetchPlan(c.Context, op, req)
	if err != nil {
		return err
	}
	return printDryRun(c, p)
}

// printDryRun prints p as the result of a dry run.
func printDryRun(c *cli.Context, p api.Plan) error {
	return outputResult(c, p, "%s%s\n", formatPlan(c, p), dryRunNotice)
}

// formatPlan includes the plan's details only with --verbose.
func formatPlan(c *cli.Context, p api.Plan) string {
	if isVerbose(c) {
		p.Steps = slices.Concat(p.Steps, p.Details)
	}
	return p.String()
}

// canSkipPrompt reports whether --yes or --dry-run makes confirmation unnecessary.
func canSkipPrompt(c *cli.Context) bool { return hasBoolFlag(c, yesFlag.Name) || isDryRun(c) }

func isDryRun(c *cli.Context) bool { return hasBoolFlag(c, dryRunFlag.Name) }

// isVerbose reports whether to print pgha's internal steps. A script that reads --json gets them too.
func isVerbose(c *cli.Context) bool { return hasBoolFlag(c, verboseFlag.Name) || c.Bool("json") }

// stepPrinter returns a function that passes an operation's steps to printf, and the internal ones only if verbose is set.
func stepPrinter(verbose bool, printf func(format string, args ...any)) func(api.OperationLine) {
	return func(line api.OperationLine) {
		if verbose || !line.Detail {
			printf("%s", line.Step)
		}
	}
}

// hasBoolFlag reports whether flag is set on the command or a parent, as in pgha upgrade --yes postgres.
func hasBoolFlag(c *cli.Context, flag string) bool {
	return slices.ContainsFunc(c.Lineage(), func(c *cli.Context) bool { return c.Bool(flag) })
}

// confirmPlan shows an operation's plan and prompts for confirmation.
func confirmPlan[In, Out any](c *cli.Context, op api.Op[In, Out], req In) error {
	if canSkipPrompt(c) {
		return nil
	}
	p, err := fetchPlan(c.Context, op, req)
	if errors.Is(err, errDryRunUnsupported) {
		return confirm(c.Context, false, fmt.Sprintf("Run %s?", commandName(c)))
	}
	if err != nil {
		return err
	}
	return confirm(c.Context, false, formatPlan(c, p)+"Continue?")
}

// errDryRunUnsupported means that the daemon is too old to return a plan.
var errDryRunUnsupported = errors.New("the daemon on this host is older than this binary and does not support dry runs")

// fetchPlan requests an operation's plan from the local daemon.
func fetchPlan[In, Out any](ctx context.Context, op api.Op[In, Out], req In) (p api.Plan, err error) {
	o, err := newOperationRequest(req, planTimeout(string(op)))
	if err != nil {
		return p, err
	}
	o.DryRun = true
	err = localClient().Operate(ctx, string(op), o, &p, func(string) {})
	if errors.Is(err, reasons.NoDryRun) {
		err = errDryRunUnsupported
	}
	plannedToFollow.Store(string(op), p.Running)
	return p, err
}

// plannedToFollow holds [api.Plan.Running] of the last plan of each kind. If that operation ends while the prompt waits, the
// confirmed command must not start a second one.
var plannedToFollow sync.Map

// newOperationRequest wraps req with a new operation ID and the operator's name.
func newOperationRequest(req any, timeout time.Duration) (api.OperationRequest, error) {
	id, err := uuid.NewRandom()
	if err != nil {
		return api.OperationRequest{}, fmt.Errorf("generate operation ID: %w", err)
	}
	body, err := json.Marshal(req)
	if err != nil {
		return api.OperationRequest{}, fmt.Errorf("encode request: %w", err)
	}
	return api.OperationRequest{ID: id.String(), Actor: operatorName(), Timeout: timeout, Request: body, Detach: true}, nil
}

// planTimeout returns the timeout for planning an operation. A restore has none, because its plan scans the archived WAL.
func planTimeout(kind string) time.Duration {
	switch kind {
	case string(api.OpRestore), string(api.OpRestoreBeside), string(api.OpRestoreTable), string(api.OpRestoreDatabase):
		return 0
	}
	return time.Minute
}

const dryRunNotice = "Nothing was changed: this was a dry run."

// errDryRun stops a command with exit status 0 after its plan is printed.
var errDryRun error = exitError{}

// perform runs an operation on the local daemon and prints each step. In a dry run it prints the plan and returns errDryRun.
func perform[In, Out any](c *cli.Context, p *progress, op api.Op[In, Out], req In) (result Out, raw json.RawMessage, err error) {
	if isDryRun(c) {
		return result, nil, cmp.Or(showPlan(c, op, req), errDryRun)
	}
	if c.Duration("timeout") < 0 {
		return result, nil, errors.New("--timeout is below 0: give a time such as 5m")
	}
	p.beginOneLine(isVerbose(c))
	defer p.endOneLine()
	return runOperation(c.Context, op, req, c.Duration("timeout"), stepPrinter(isVerbose(c), p.printf))
}

// performAndPrint runs an operation and prints its result as JSON or with show. If show is nil, text output has only the steps.
func performAndPrint[In, Out any](c *cli.Context, op api.Op[In, Out], req In, show func(io.Writer, Out)) error {
	result, raw, err := perform(c, newProgress(), op, req)
	switch {
	case err != nil:
		return err
	case c.Bool("json"):
		return outputJSON(c, raw)
	case show != nil:
		show(c.App.Writer, result)
	}
	return nil
}

// confirmAndPrint calls confirmPlan and then performAndPrint.
func confirmAndPrint[In, Out any](c *cli.Context, op api.Op[In, Out], req In, show func(io.Writer, Out)) error {
	if err := confirmPlan(c, op, req); err != nil {
		return err
	}
	return performAndPrint(c, op, req, show)
}

// confirmAndPerform calls confirmPlan and then performAndShowStatus.
func confirmAndPerform[In, Out any](c *cli.Context, op api.Op[In, Out], req In) error {
	if err := confirmPlan(c, op, req); err != nil {
		return err
	}
	return performAndShowStatus(c, op, req)
}

// runOperation runs an operation on the local daemon. A zero timeout means none. --json prints the raw result, because a
// daemon of another version may return other fields.
func runOperation[In, Out any](
	ctx context.Context, op api.Op[In, Out], req In, timeout time.Duration, onStep func(api.OperationLine),
) (result Out, raw json.RawMessage, err error) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a reader that exits, such as head, must not end the command
	o, err := newOperationRequest(req, timeout)
	if err != nil {
		return result, nil, err
	}
	planned, _ := plannedToFollow.LoadAndDelete(string(op))
	o.Attach, _ = planned.(string)
	defer reportLostTerminal(ctx, o.ID)()
	if err := localClient().OperateLines(ctx, string(op), o, &raw, onStep); err != nil {
		return result, nil, err
	}
	if err := json.Unmarshal(raw, &result); err != nil {
		return result, nil, fmt.Errorf("decode result: %w", err)
	}
	return result, raw, nil
}

// operatorName returns the name of the user running this command, preferring SUDO_USER.
func operatorName() string {
	if name := os.Getenv("SUDO_USER"); name != "" && !strings.ContainsAny(name, "@ \t\n") {
		return name
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return fmt.Sprintf("uid %d", os.Getuid())
}
