package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// refusal is a daemon's refusal that arrives as a part of a plan.
type refusal string

func (r refusal) Error() string { return string(r) }

// advisedError is a refusal with the steps that status gives.
type advisedError struct {
	error
	next api.NextSteps
}

func (e advisedError) Error() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%v\nThe cluster's next step:\n", e.error)
	printToDo(&text, e.next.Lines())
	return strings.TrimSuffix(text.String(), "\n")
}

func (e advisedError) Unwrap() error { return e.error }

// withNextStep makes the refusals of a recovery command and its subcommands end with the cluster's next step. They need no advice of
// their own, which could contradict it.
func withNextStep(command *cli.Command) *cli.Command {
	for _, sub := range command.Subcommands {
		withNextStep(sub)
	}
	if action := command.Action; action != nil {
		command.Action = func(c *cli.Context) error {
			return addNextStep(c.Context, action(c), api.NewLocal(config.DefaultPaths()).Status)
		}
	}
	return command
}

func addNextStep(ctx context.Context, err error, status func(context.Context) (api.Status, error)) error {
	if !errors.As(err, new(*cluster.Error)) && !errors.As(err, new(refusal)) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, statusErr := status(ctx)
	if statusErr != nil || len(s.Next) == 0 {
		return err
	}
	return advisedError{err, s.Next}
}
