package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/urfave/cli/v2"

	"pgha/api"
)

var timeoutFlag = &cli.DurationFlag{Name: "timeout", Usage: "stop waiting after this long; the command says what is not finished", DefaultText: "one hour"}

// dryRunFlag is of every command that changes something.
var dryRunFlag = &cli.BoolFlag{Name: "dry-run", Usage: "say what would be done, and change nothing"}

// operationFlags are what every operation takes.
var operationFlags = []cli.Flag{timeoutFlag, yesFlag, jsonFlag, dryRunFlag}

// operate has the local daemon run an operation: it prints each step, and at the
// end the status that the cluster is in.
func operate[In, Out any](c *cli.Context, op api.Op[In, Out], req In) error {
	answer, err := perform(c, newProgress(), op, req)
	if err != nil {
		return err
	}
	return finish(c, string(op), answer)
}

// showPlan prints what an operation would do.
func showPlan[In, Out any](c *cli.Context, op api.Op[In, Out], req In) error {
	p, err := planOf(c.Context, op, req)
	if err != nil {
		return err
	}
	return tellPlan(c, p)
}

// tellPlan ends a dry run.
func tellPlan(c *cli.Context, p api.Plan) error {
	if c.Bool("json") {
		return outputJSON(c, p)
	}
	fmt.Fprint(c.App.Writer, p)
	fmt.Fprintln(c.App.Writer, wasDryRun)
	return nil
}

// agreed says that there is nothing to ask: it was agreed to, or nothing will be done.
func agreed(c *cli.Context) bool { return given(c, yesFlag.Name) || isDryRun(c) }

func isDryRun(c *cli.Context) bool { return given(c, dryRunFlag.Name) }

// given says whether a flag was given to a command or, in pgha upgrade --yes postgres, to
// the one above it.
func given(c *cli.Context, flag string) bool {
	return slices.ContainsFunc(c.Lineage(), func(c *cli.Context) bool { return c.Bool(flag) })
}

// agree shows what an operation would do, and asks whether to go on.
func agree[In, Out any](c *cli.Context, op api.Op[In, Out], req In) error {
	if agreed(c) {
		return nil
	}
	p, err := planOf(c.Context, op, req)
	if errors.Is(err, errOlder) {
		return confirm(false, fmt.Sprintf("This is %s. Go on?", commandName(c)))
	}
	if err != nil {
		return err
	}
	return confirm(false, p.String()+"Go on?")
}

// errOlder says that the daemon cannot say beforehand what it would do.
var errOlder = errors.New("the pgha that runs on this host is older than this program, and cannot say what it would do")

// planOf asks the local daemon what an operation would do.
func planOf[In, Out any](ctx context.Context, op api.Op[In, Out], req In) (p api.Plan, err error) {
	o, err := request(req, planTimeout(string(op)))
	if err != nil {
		return p, err
	}
	o.DryRun = true
	err = localClient().Operate(ctx, string(op), o, &p, func(string) {})
	if err != nil && strings.Contains(err.Error(), `unknown field "dry_run"`) {
		err = errOlder
	}
	return p, err
}

// request is an operation's, by whoever runs this command.
func request(req any, limit time.Duration) (api.OperationRequest, error) {
	id, err := uuid.NewRandom()
	if err != nil {
		return api.OperationRequest{}, fmt.Errorf("make id of operation: %w", err)
	}
	body, err := json.Marshal(req)
	if err != nil {
		return api.OperationRequest{}, fmt.Errorf("encode request: %w", err)
	}
	return api.OperationRequest{ID: id.String(), Actor: operator(), Timeout: limit, Request: body}, nil
}

// planTimeout bounds the look at everything that a plan depends on: before a restore that is
// all WAL in the store.
func planTimeout(kind string) time.Duration {
	if kind == string(api.OpRestore) || kind == string(api.OpRestoreBeside) || kind == string(api.OpRestoreTable) {
		return time.Hour
	}
	return time.Minute
}

const wasDryRun = "Nothing was changed: this was a dry run."

// errDryRun ends a command after it has said what it would do.
var errDryRun error = exitError{}

// perform has the local daemon run an operation and prints each step. In a dry run it
// prints what would be done, and returns errDryRun.
func perform[In, Out any](c *cli.Context, p *progress, op api.Op[In, Out], req In) (json.RawMessage, error) {
	if isDryRun(c) {
		return nil, cmp.Or(showPlan(c, op, req), errDryRun)
	}
	if c.Duration("timeout") < 0 {
		return nil, errors.New("--timeout is below 0: give a time such as 5m")
	}
	return runOperation(c.Context, op, req, c.Duration("timeout"), func(step string) { p.say("%s", step) })
}

// performAndDecode is perform that also decodes the result. --json prints the raw result, because a daemon of another version
// may return other fields.
func performAndDecode[In, Out any](c *cli.Context, p *progress, op api.Op[In, Out], req In) (result Out, raw json.RawMessage, err error) {
	if raw, err = perform(c, p, op, req); err != nil {
		return result, nil, err
	}
	if err := json.Unmarshal(raw, &result); err != nil {
		return result, nil, fmt.Errorf("decode result: %w", err)
	}
	return result, raw, nil
}

// performAndPrint runs an operation and prints its result as JSON or with show. show is nil if the steps are output enough.
func performAndPrint[In, Out any](c *cli.Context, op api.Op[In, Out], req In, show func(io.Writer, Out)) error {
	result, raw, err := performAndDecode(c, newProgress(), op, req)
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

// confirmAndOperate shows the plan of an operation, asks for confirmation and runs the operation.
func confirmAndOperate[In, Out any](c *cli.Context, op api.Op[In, Out], req In) error {
	if err := agree(c, op, req); err != nil {
		return err
	}
	return operate(c, op, req)
}

// runOperation has the local daemon run an operation; a limit of 0 is the default.
func runOperation[In, Out any](
	ctx context.Context, op api.Op[In, Out], req In, limit time.Duration, step func(string),
) (json.RawMessage, error) {
	o, err := request(req, limit)
	if err != nil {
		return nil, err
	}
	var answer json.RawMessage
	return answer, localClient().Operate(ctx, string(op), o, &answer, step)
}

// finish prints the result of an operation and the status that the cluster is in.
func finish(c *cli.Context, kind string, result any) error {
	return finishWith(c, kind, map[string]any{"result": result})
}

// finishWith is finish for an operation of several parts: document is what --json
// prints, to which the status is added.
func finishWith(c *cli.Context, kind string, document map[string]any) error {
	s, err := currentStatus(context.WithoutCancel(c.Context))
	if err != nil {
		err = fmt.Errorf("%s is done, but the status cannot be read: %w", kind, err)
		if c.Bool("json") {
			document["status"] = nil
			err = errors.Join(err, outputJSON(c, document))
		}
		return err
	}
	if c.Bool("json") {
		document["status"] = s
		return outputJSON(c, document)
	}
	fmt.Fprintln(os.Stderr)
	printStatus(c.App.Writer, s)
	return nil
}

// operator is who runs this command: the user behind sudo, where there is one.
func operator() string {
	if name := os.Getenv("SUDO_USER"); name != "" && !strings.ContainsAny(name, "@ \t\n") {
		return name
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return fmt.Sprintf("uid %d", os.Getuid())
}
