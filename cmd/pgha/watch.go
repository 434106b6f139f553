package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/ui/watch"
)

func watchCommand() *cli.Command {
	return &cli.Command{
		Name:  "watch",
		Usage: "show the cluster live, and act on it: switchover, maintenance",
		Description: "? shows the keys. Without a terminal, as in a pipe, it writes a line for each change of state\n" +
			"and each event until Ctrl-C.",
		Flags:  []cli.Flag{&cli.BoolFlag{Name: "json", Usage: "write a line of JSON for each change instead"}},
		Action: watchCluster,
	}
}

func watchCluster(c *cli.Context) error {
	paths := config.DefaultPaths()
	if _, err := config.LoadState(paths); err != nil {
		return withRootHint("watch", err)
	}
	o := watch.Options{
		Daemon: api.NewLocal(paths),
		Explain: func(ctx context.Context, err error) (string, []string) {
			s := readOfflineStatus(ctx, paths, err)
			return s.reason, s.todo
		},
		Plan: func(ctx context.Context, kind string, request any) (api.Plan, error) {
			p, err := fetchPlan(ctx, api.Op[any, any](kind), request)
			if errors.Is(err, errDryRunUnsupported) {
				return p, errors.ErrUnsupported
			}
			return p, err
		},
		Operate: func(ctx context.Context, kind string, request any, step func(string)) error {
			printf := func(format string, args ...any) { step(fmt.Sprintf(format, args...)) }
			_, _, err := runOperation(ctx, api.Op[any, any](kind), request, 0, stepPrinter(isVerbose(c), printf))
			return err
		},
	}
	if c.Bool("json") || !isTerminal(os.Stdin) || !isTerminal(os.Stdout) || isDumbTerminal(os.Getenv("TERM")) {
		watch.RunPlain(c.Context, o, c.App.Writer, c.Bool("json"))
		return nil
	}
	return watch.RunTUI(c.Context, o, os.Stdin, os.Stdout, os.Environ())
}

func isDumbTerminal(term string) bool { return term == "" || term == "dumb" }
