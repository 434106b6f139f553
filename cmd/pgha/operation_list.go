package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/poll"
)

func operationCommand() *cli.Command {
	list := queryAction((*api.Local).Operations, printOperations)
	return &cli.Command{
		Name: "operation", Usage: "list, follow or cancel long work, such as a restore",
		Description: "A confirmed operation continues if its terminal is lost. These commands work on any data node.",
		UsageText:   "pgha operation\npgha operation follow\npgha operation cancel k3v7q2xa",
		Flags:       []cli.Flag{jsonFlag}, Action: list,
		Subcommands: []*cli.Command{{
			Name: "list", Usage: "list the running and recent operations", Flags: []cli.Flag{jsonFlag}, Action: list,
		}, {
			Name: "follow", ArgsUsage: "[ID]", Usage: "print the steps of an operation until it ends",
			Description: "Without an ID, it follows the running operation, or shows the last one.\n" +
				"The exit status is 0 if the operation is done. Ctrl-C only stops following.",
			Flags: []cli.Flag{jsonFlag}, Action: followOperation,
		}, {
			Name: "cancel", ArgsUsage: "[ID]", Usage: "cancel an operation, and wait until it has stopped",
			Description: "The ID is optional if only one operation runs.",
			Flags:       []cli.Flag{yesFlag, jsonFlag, dryRunFlag}, Action: cancelOperation,
		}},
	}
}

func printOperations(w io.Writer, all []api.Operation) error {
	if len(all) == 0 {
		fmt.Fprintln(w, "No operation has run yet.")
		return nil
	}
	t := newTable(w, "ON", "BY", "TOOK")
	fmt.Fprintln(t, "ID\tSTARTED\tTOOK\tBY\tON\tSTATE\tOPERATION")
	for _, o := range slices.Backward(all) { // the newest stay on the screen
		took := max(0, cmp.Or(o.Ended, time.Now()).Sub(o.Started)).Round(time.Second)
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", api.Printable(o.ID), o.Started.Local().Format(time.DateTime), took,
			api.Printable(o.Actor), o.Node, api.Printable(string(o.State)), api.Printable(o.Title()))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	newest := slices.IndexFunc(all, func(o api.Operation) bool { return !o.Automatic })
	for i, o := range slices.Backward(all) {
		if o.IsOpen() || i == newest && o.State != api.OperationDone {
			fmt.Fprintln(w)
			printOperation(w, o)
		}
	}
	return nil
}

func printOperation(w io.Writer, o api.Operation) {
	out := screenOf(w)
	out.printLines(out.labeled("", fmt.Sprintf("Operation %s (%s): %s", o.ID, o.State, o.Title())))
	if o.State == api.OperationDone {
		return
	}
	if o.State == api.OperationRunning || o.State == api.OperationUnknown {
		o.Left = ""
	}
	for _, line := range [][2]string{{"Step", o.StepText()}, {"Cause", o.Error}, {"Left", o.Left}, {"Next", o.NextStep()}} {
		if line[1] != "" {
			out.printLines(out.wrap(fmt.Sprintf("  %-6s ", line[0]), out.commands.Split(api.Printable(line[1]))))
		}
	}
}

// chooseOperation returns the operation with the ID. Without one, it returns the only open operation, or else the last. Those of
// operators come first: the backup that follows a restore is not what its operator looks for.
func chooseOperation(all []api.Operation, id string) (api.Operation, error) {
	if id != "" {
		if i := slices.IndexFunc(all, func(o api.Operation) bool { return o.ID == id }); i >= 0 {
			return all[i], nil
		}
		return api.Operation{}, fmt.Errorf("there is no operation %q: pgha operation lists them", api.Clip(id))
	}
	requested := slices.DeleteFunc(slices.Clone(all), func(o api.Operation) bool { return o.Automatic })
	open := slices.DeleteFunc(slices.Clone(requested), func(o api.Operation) bool { return !o.IsOpen() })
	switch {
	case len(open) == 1:
		return open[0], nil
	case len(open) > 1:
		return api.Operation{}, fmt.Errorf("%d operations have not ended: give an ID from pgha operation", len(open))
	case len(requested) == 0:
		return api.Operation{}, errors.New("no command has started an operation yet: for pgha's own work, give an ID from pgha operation")
	}
	return requested[0], nil
}

func findOperation(c *cli.Context, id string) (api.Operation, error) {
	if c.NArg() > 1 || c.NArg() == 1 && id == "" {
		return api.Operation{}, fmt.Errorf("%s takes one ID from pgha operation", commandName(c))
	}
	all, err := localClient().Operations(c.Context)
	if err != nil {
		return api.Operation{}, err
	}
	return chooseOperation(all, id)
}

func followOperation(c *cli.Context) error {
	o, err := findOperation(c, c.Args().First())
	if err != nil {
		return err
	}
	p := newProgress()
	p.printf("following operation %s by %s: %s", o.ID, o.Actor, o.Title())
	o, err = awaitOperation(c, o, stepPrinter(isVerbose(c), p.printf))
	if err == nil && o.State != api.OperationDone {
		return exitError{code: 1}
	}
	return err
}

// awaitOperation follows an operation, also across restarts of the local daemon, and prints how it has ended.
func awaitOperation(c *cli.Context, o api.Operation, onStep func(api.OperationLine)) (api.Operation, error) {
	for answered := time.Now(); ; {
		followErr := localClient().FollowOperation(c.Context, o.ID, onStep)
		if errors.Is(followErr, api.ErrWentAway) {
			answered = time.Now()
		}
		latest, err := findOperation(c, o.ID)
		switch {
		case err == nil && !latest.IsOpen() && hasBoolFlag(c, jsonFlag.Name):
			return latest, outputJSON(c, latest)
		case err == nil && !latest.IsOpen():
			printOperation(c.App.Writer, latest)
			return latest, nil
		case !poll.Sleep(c.Context, time.Second):
			return o, fmt.Errorf("stopped following operation %s, which is not affected: see pgha operation", o.ID)
		case err == nil:
			answered = time.Now()
		case time.Since(answered) > daemonRestartTimeout:
			return o, fmt.Errorf("%w: run pgha operation on another data node", err)
		default:
			onStep(api.OperationLine{Step: "waiting for this host's daemon to start again"})
		}
	}
}

func cancelOperation(c *cli.Context) error {
	o, err := findOperation(c, c.Args().First())
	if err != nil {
		return err
	}
	if !o.IsOpen() {
		return fmt.Errorf("operation %s has already ended (%s): pgha operation lists the others", o.ID, o.State)
	}
	plan := api.Plan{
		Title: fmt.Sprintf("Cancel operation %s by %s (%s)", o.ID, o.Actor, o.Title()),
		Steps: []string{"It stops in this step: " + o.StepText() + "."},
	}
	if o.Left != "" {
		plan.Warning = "afterwards, " + o.Left
	}
	if isDryRun(c) {
		return printDryRun(c, plan)
	}
	if err := confirm(c.Context, canSkipPrompt(c), plan.String()+"Continue?"); err != nil {
		return err
	}
	if err := localClient().CancelOperation(c.Context, o.ID, operatorName()); err != nil {
		return err
	}
	newProgress().printf("waiting until operation %s has stopped", o.ID)
	o, err = awaitOperation(c, o, func(api.OperationLine) {})
	if err == nil && o.State == api.OperationDone {
		return errors.New("the operation finished before it could be canceled")
	}
	return err
}
