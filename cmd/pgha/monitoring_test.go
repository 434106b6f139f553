package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"pgha/assets"
)

var quotedCommandPattern = regexp.MustCompile("`pgha ([^`]+)`")

// TestAlertCommandsExist checks that an on-call operator can run the commands quoted in alerts.
func TestAlertCommandsExist(t *testing.T) {
	app := newApp()
	found := quotedCommandPattern.FindAllStringSubmatch(string(assets.PrometheusRules), -1)
	if len(found) < 50 {
		t.Fatalf("only %d commands were found", len(found))
	}
	for _, f := range found {
		words, commands := strings.Fields(f[1]), app.Commands
		var command *cli.Command
		for len(words) > 0 && len(commands) > 0 {
			i := slices.IndexFunc(commands, func(c *cli.Command) bool { return c.HasName(words[0]) })
			if i < 0 {
				command = nil
				break
			}
			command, commands, words = commands[i], commands[i].Subcommands, words[1:]
		}
		// A command that only groups subcommands has no flags of its own.
		if command == nil || len(commands) > 0 && len(command.Flags) == 0 {
			t.Errorf("there is no pgha %s", f[1])
			continue
		}
		for _, w := range words {
			name, isFlag := strings.CutPrefix(w, "--")
			if isFlag && !slices.ContainsFunc(command.Flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), name) }) &&
				command.Name != "psql" {
				t.Errorf("pgha %s: there is no %s", f[1], w)
			}
		}
	}
}
