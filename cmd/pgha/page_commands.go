package main

import (
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/internal/ui/prose"
)

// pageCommands returns the tree of the visible commands, by which the terminal and the web page find those in a sentence.
func pageCommands() []prose.Command {
	app := newApp()
	return describeCommands(app, app.Commands)
}

func describeCommands(app *cli.App, commands []*cli.Command) (out []prose.Command) {
	for _, c := range commands {
		if c.Hidden {
			continue
		}
		described := prose.Command{Name: c.Name, Subcommands: describeCommands(app, c.Subcommands)}
		described.RequiredArgs = countRequiredArgs(c.ArgsUsage)
		if c.Name == "help" { // it searches the manual for any word, also one that its completion does not offer
			described.TakesAnyWord = true
		} else {
			described.Choices = completionChoices(app, c)
		}
		out = append(out, described)
	}
	return out
}

// completionChoices returns the arguments that the shell's completion offers for c. It replaces the output of app.
func completionChoices(app *cli.App, c *cli.Command) []string {
	if c.BashComplete == nil {
		return nil
	}
	var printed strings.Builder
	app.Writer = &printed
	c.BashComplete(cli.NewContext(app, nil, nil))
	return strings.Fields(printed.String())
}

// countRequiredArgs counts the words of a usage such as "CODE [SUBJECT]" that precede the first optional one.
func countRequiredArgs(usage string) int {
	required, _, _ := strings.Cut(usage, "[")
	return len(strings.Fields(required))
}
