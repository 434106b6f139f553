package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/config"
)

// localClient returns a client for this host's daemon.
func localClient() *api.Local { return api.NewLocal(config.DefaultPaths()) }

// commandName returns the running command's name without "pgha", such as "backup now".
func commandName(c *cli.Context) string { return strings.TrimPrefix(c.Command.HelpName, "pgha ") }

// jsonPrinted is set in the application's metadata after a JSON result, so that a later error adds no second JSON document.
const jsonPrinted = "JSON printed"

// outputJSON prints v as the command's --json result.
func outputJSON(c *cli.Context, v any) error {
	c.App.Metadata[jsonPrinted] = true
	return printJSON(c.App.Writer, v)
}

// outputResult prints v as the command's --json result, or else the formatted text.
func outputResult(c *cli.Context, v any, format string, args ...any) error {
	if c.Bool("json") {
		return outputJSON(c, v)
	}
	fmt.Fprint(c.App.Writer, screenOf(c.App.Writer).layOut(fmt.Sprintf(format, args...)))
	return nil
}

// asRoot returns an action that refuses other users than root, and otherwise calls action.
func asRoot(action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if err := host.CheckRoot(); err != nil {
			return err
		}
		return action(c)
	}
}

// withArg returns an action that reads the command's argument with parse, and passes it to action.
func withArg(parse func(*cli.Context) (string, error), action func(*cli.Context, string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		arg, err := parse(c)
		if err != nil {
			return err
		}
		return action(c, arg)
	}
}

// queryAction returns an action that reads one value from the daemon and prints the value as JSON or with show.
func queryAction[T any](get func(*api.Local, context.Context) (T, error), show func(io.Writer, T) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		v, err := get(localClient(), c.Context)
		if err != nil {
			return err
		}
		if c.Bool("json") {
			return outputJSON(c, v)
		}
		return show(c.App.Writer, v)
	}
}

type commandGroup struct {
	title    string
	commands []string
}

// pgha --help describes each command of commonGroups, and only names those of otherGroups.
var (
	commonGroups = []commandGroup{
		{"Daily use", []string{"status", "watch", "top", "doctor", "psql", "logs", "events", "backup", "switchover"}},
		{"Databases and settings", []string{"db", "user", "import", "config"}},
	}
	otherGroups = []commandGroup{
		{"Installation", []string{"init", "join", "up", "token", "member", "leave", "reset"}},
		{"Maintenance", []string{"maintenance", "restart", "reload", "reboot", "updates", "upgrade", "collation", "pause", "resume"}},
		{"Monitoring", []string{"notify", "page", "admin-password", "monitoring", "scrape-token", "report"}},
		{"Recovery", []string{"restore", "operation", "failover", "drill", "reinit", "recover", "site", "snapshot"}},
		{"Security", []string{"firewall", "cert", "rotate", "harden"}},
		{"Tools", []string{"help", "demo", "run", "completion", "version"}},
	}
)

// sortCommands gives completion and the man page the order of pgha --help.
func sortCommands(commands []*cli.Command) {
	var order []string
	for _, g := range slices.Concat(commonGroups, otherGroups) {
		order = append(order, g.commands...)
	}
	slices.SortStableFunc(commands, func(a, b *cli.Command) int { return slices.Index(order, a.Name) - slices.Index(order, b.Name) })
}
