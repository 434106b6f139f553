package main

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/assets"
	"pgha/docs"
	"pgha/internal/model/config"
	"pgha/internal/ui/doctor"
)

// UsageText holds a command's examples, so that the generated man page includes them too.
const (
	usageTemplate    = `{{if not .SkipFlagParsing}} [options]{{end}}{{if .ArgsUsage}} {{.ArgsUsage}}{{end}}`
	examplesTemplate = "{{if .UsageText}}\nEXAMPLES:\n   {{wrap .UsageText 3}}\n{{end}}"
)

var (
	defaultUsagePattern = regexp.MustCompile(`(?s)\{\{template "usageTemplate" \.\}\}\{\{if \.Category\}\}.*?\{\{end\}\}`)
	commandHelpTemplate = defaultUsagePattern.ReplaceAllLiteralString(cli.CommandHelpTemplate, "{{.HelpName}}"+usageTemplate) +
		examplesTemplate
	subcommandHelpTemplate = defaultUsagePattern.ReplaceAllLiteralString(cli.SubcommandHelpTemplate,
		"{{.HelpName}} [COMMAND]"+usageTemplate) + examplesTemplate
)

// simplifyHelp removes categories and boolean defaults from the commands' help.
func simplifyHelp(commands []*cli.Command) {
	for _, c := range commands {
		c.CustomHelpTemplate = commandHelpTemplate
		if len(c.Subcommands) > 0 {
			c.CustomHelpTemplate = subcommandHelpTemplate
		}
		for _, f := range c.Flags {
			if b, ok := f.(*cli.BoolFlag); ok && b.DefaultText == "" {
				b.DisableDefaultText = true
			}
		}
		simplifyHelp(c.Subcommands)
	}
}

// linkManualPages makes each command's help refer to the manual page of the same name, if any.
func linkManualPages(commands []*cli.Command) {
	pages := docs.Topics()
	for _, c := range commands {
		if slices.Contains(pages, c.Name) {
			c.Description = strings.TrimSpace(c.Description + "\n\nMore: pgha help " + c.Name + ".md")
		}
	}
}

func helpCommand() *cli.Command {
	return &cli.Command{
		Name: "help", Aliases: []string{"h"}, ArgsUsage: "[TOPIC]", HideHelpCommand: true,
		Usage: "explain a command, an alert, a finding of pgha doctor, or another TOPIC: pgha help topics lists them",
		BashComplete: func(c *cli.Context) {
			fmt.Fprintln(c.App.Writer, strings.Join(helpTopics(c.App), "\n"))
		},
		Action: func(c *cli.Context) error {
			switch {
			case !c.Args().Present():
				return cli.ShowAppHelp(c)
			case c.Args().First() == "topics":
				return listTopics(c.App.Writer)
			case isCommandPath(c.App.Commands, c.Args().Slice()):
				return c.App.RunContext(c.Context, slices.Concat([]string{"pgha"}, c.Args().Slice(), []string{"--help"}))
			case c.NArg() > 1:
				return fmt.Errorf("no command %q: see pgha help", strings.Join(c.Args().Slice(), " "))
			}
			return printTopic(c.App, c.Args().First())
		},
	}
}

// isCommandPath reports whether words name a visible command or subcommand.
func isCommandPath(commands []*cli.Command, words []string) bool {
	for _, w := range words {
		i := slices.IndexFunc(commands, func(c *cli.Command) bool { return c.HasName(w) && !c.Hidden })
		if i < 0 {
			return false
		}
		commands = commands[i].Subcommands
	}
	return true
}

// printTopic prints the help for a doctor check, manual page or alert.
func printTopic(app *cli.App, topic string) error {
	check, err := doctor.Find(topic)
	if err == nil {
		doctor.Explain(app.Writer, check)
	}
	page := docs.Find(topic)
	if page == "" {
		page = docs.Find(alertRunbooks()[topic])
	}
	if page == "" && err != nil {
		if suggestion := suggestName(topic, helpTopics(app)); suggestion != "" {
			return fmt.Errorf("no help on %q: did you mean pgha help %s?", topic, suggestion)
		}
		return fmt.Errorf("no help on %q: pgha help topics lists what there is", topic)
	}
	if page != "" && err == nil {
		fmt.Fprintln(app.Writer)
	}
	fmt.Fprint(app.Writer, page)
	return nil
}

var alertRulePattern = regexp.MustCompile(`(?s)- alert: (\w+)\n.*?runbook: (\S+)`)

// alertRunbooks returns each alert's runbook page by alert name.
func alertRunbooks() map[string]string {
	out := map[string]string{}
	for _, m := range alertRulePattern.FindAllStringSubmatch(string(assets.PrometheusRules), -1) {
		out[m[1]] = m[2]
	}
	return out
}

// helpTopics returns the names that pgha help accepts, except for page sections.
func helpTopics(app *cli.App) []string {
	out := []string{"topics"}
	for _, c := range app.Commands {
		if !c.Hidden {
			out = append(out, c.Name)
		}
	}
	out = append(out, docs.Topics()...)
	for _, c := range doctor.Checks() {
		out = append(out, c.ID)
	}
	for name := range alertRunbooks() {
		out = append(out, name)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func listTopics(w io.Writer) error {
	t := newTable(w)
	for _, name := range docs.Topics() {
		fmt.Fprintf(t, "%s.md\t%s\n", name, docs.Title(name))
	}
	fmt.Fprint(t, "\nAlso: each command, each alert by its name, and each check that pgha doctor explain lists.\n")
	if err := t.Flush(); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}

// suggestName returns the likely correction of input among names, or "".
func suggestName(input string, names []string) string {
	hasPrefix := func(n string) bool { return len(input) > 2 && strings.HasPrefix(n, input) }
	if i := slices.IndexFunc(names, hasPrefix); i >= 0 {
		return names[i]
	}
	suggestion := config.ClosestMatch(input, names)
	if suggestion == "" || suggestion[0] != input[0] { // the first letter is rarely mistyped
		return ""
	}
	return suggestion
}

// unknownCommandError returns the error for an unknown subcommand of path. It suggests a similar command, falling back to remedy.
func unknownCommandError(input, path string, commands []*cli.Command, remedy string) error {
	var names []string
	for _, c := range commands {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	if suggestion := suggestName(input, names); suggestion != "" {
		remedy = fmt.Sprintf("did you mean %s %s?", path, suggestion)
	}
	return fmt.Errorf("no command %q: %s", input, remedy)
}

var unknownFlagPattern = regexp.MustCompile(`not defined: -+(\S+)$`)

// flagUsageError adds remedy, and a similar flag if any, to a flag parsing error.
func flagUsageError(err error, flags []cli.Flag, remedy string) error {
	if m := unknownFlagPattern.FindStringSubmatch(err.Error()); m != nil {
		var names []string
		for _, f := range flags {
			names = append(names, f.Names()[0])
		}
		if suggestion := suggestName(m[1], names); suggestion != "" {
			return fmt.Errorf("%w: did you mean --%s? Else %s", err, suggestion, remedy)
		}
	}
	return fmt.Errorf("%w: %s", err, remedy)
}
