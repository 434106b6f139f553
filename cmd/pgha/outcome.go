package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"pgha/api"
)

// printOutcome prints the cluster's health after an operation. The --json output also includes result.
func printOutcome(c *cli.Context, kind string, result any) error {
	return printOutcomeDocument(c, kind, map[string]any{"result": result})
}

// printOutcomeDocument is like printOutcome for several results: --json prints document with the status added.
func printOutcomeDocument(c *cli.Context, kind string, document map[string]any) error {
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
	printHealth(c.App.Writer, s, isVerbose(c))
	return nil
}

// printHealth ends a command with the first line of the status, and the first remedy if there is a problem.
func printHealth(w io.Writer, s api.Status, verbose bool) {
	out := screenOf(w)
	if verbose {
		fmt.Fprintln(out)
		printFullStatus(out, s)
		return
	}
	out.printLines(out.labeled("", describeHealth(s)))
	isGrowing := s.Health == api.Degraded && (isSettingUp(s) || len(joiningNames(s)) > 0) // the first line says all
	if s.Health == api.Healthy || len(s.ToDo) == 0 || isGrowing {
		return
	}
	out.printLines(out.remedy(s, s.ToDo[0]))
	if len(s.ToDo) > 1 {
		fmt.Fprintln(out, "For the rest: pgha status")
	}
}

// describeResult says what an operation has achieved. It returns "" where the operation's last step says that.
func describeResult(request any, result json.RawMessage) string {
	switch req := request.(type) {
	case api.SwitchoverRequest, api.FailoverRequest:
		return describeNewPrimary(request, decodeResult[api.HandOverResult](result))
	case api.PauseRequest:
		if req.Pause {
			return "Automatic failover is off until you run pgha resume."
		}
		return "Automatic failover is on."
	case api.RestartRequest:
		return describeRestart(decodeResult[api.RestartResult](result))
	case api.ReinitRequest:
		r := decodeResult[api.ReinitResult](result)
		if r.Aside != "" {
			return fmt.Sprintf("%s is rebuilt. Its former data is in %s.", req.Node, r.Aside)
		}
		return req.Node + " is rebuilt."
	case api.MemberRemoveRequest:
		return req.Name + " is removed from the cluster."
	}
	return ""
}

// decodeResult returns zero for a result of another form, which a daemon of another version may send.
func decodeResult[T any](result json.RawMessage) (decoded T) {
	_ = json.Unmarshal(result, &decoded)
	return decoded
}

func describeNewPrimary(request any, r api.HandOverResult) string {
	_, isPlanned := request.(api.SwitchoverRequest)
	switch {
	case r.To == "": // it was only scheduled or canceled
		return ""
	case isPlanned && r.Paused > 0:
		return fmt.Sprintf("%s is the primary. Writes paused for %.1f s.", r.To, r.Paused.Seconds())
	}
	return r.To + " is the primary."
}

// describeRestart adds to the last step, which names the nodes.
func describeRestart(r api.RestartResult) string {
	if r.HandedOver == "" {
		return ""
	}
	return r.HandedOver + " is the primary."
}
