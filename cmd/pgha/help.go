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

// A command's UsageText are its examples: the library's man page has them too.
const (
	usageOf    = `{{if not .SkipFlagParsing}} [options]{{end}}{{if .ArgsUsage}} {{.ArgsUsage}}{{end}}`
	examplesOf = "{{if .UsageText}}\nEXAMPLES:\n   {{wrap .UsageText 3}}\n{{end}}"
)

var (
	libraryUsage   = regexp.MustCompile(`(?s)\{\{template "usageTemplate" \.\}\}\{\{if \.Category\}\}.*?\{\{end\}\}`)
	commandHelp    = libraryUsage.ReplaceAllLiteralString(cli.CommandHelpTemplate, "{{.HelpName}}"+usageOf) + examplesOf
	subcommandHelp = libraryUsage.ReplaceAllLiteralString(cli.SubcommandHelpTemplate, "{{.HelpName}} [COMMAND]"+usageOf) + examplesOf
)

// tidyHelp leaves out of the commands' help what says nothing.
func tidyHelp(commands []*cli.Command) {
	for _, c := range commands {
		c.CustomHelpTemplate = commandHelp
		if len(c.Subcommands) > 0 {
			c.CustomHelpTemplate = subcommandHelp
		}
		for _, f := range c.Flags {
			if b, ok := f.(*cli.BoolFlag); ok && b.DefaultText == "" {
				b.DisableDefaultText = true
			}
		}
		tidyHelp(c.Subcommands)
	}
}

// namePages has the help of commands name the pages that are called like them.
func namePages(commands []*cli.Command) {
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
			fmt.Fprintln(c.App.Writer, strings.Join(topics(c.App), "\n"))
		},
		Action: func(c *cli.Context) error {
			switch {
			case !c.Args().Present():
				return cli.ShowAppHelp(c)
			case c.Args().First() == "topics":
				return listTopics(c.App.Writer)
			case commandAt(c.App.Commands, c.Args().Slice()):
				return c.App.RunContext(c.Context, slices.Concat([]string{"pgha"}, c.Args().Slice(), []string{"--help"}))
			case c.NArg() > 1:
				return fmt.Errorf("no command %q: see pgha help", strings.Join(c.Args().Slice(), " "))
			}
			return explain(c.App, c.Args().First())
		},
	}
}

// commandAt says whether the words are a command's name.
func commandAt(commands []*cli.Command, words []string) bool {
	for _, w := range words {
		i := slices.IndexFunc(commands, func(c *cli.Command) bool { return c.HasName(w) && !c.Hidden })
		if i < 0 {
			return false
		}
		commands = commands[i].Subcommands
	}
	return true
}

// explain prints what there is about a topic that is no command.
func explain(app *cli.App, topic string) error {
	check, err := doctor.Find(topic)
	if err == nil {
		doctor.Explain(app.Writer, check)
	}
	page := docs.Find(topic)
	if page == "" {
		page = docs.Find(alerts()[topic])
	}
	if page == "" && err != nil {
		if near := meant(topic, topics(app)); near != "" {
			return fmt.Errorf("no help on %q: did you mean pgha help %s?", topic, near)
		}
		return fmt.Errorf("no help on %q: pgha help topics lists what there is", topic)
	}
	if page != "" && err == nil {
		fmt.Fprintln(app.Writer)
	}
	fmt.Fprint(app.Writer, page)
	return nil
}

var alertRule = regexp.MustCompile(`(?s)- alert: (\w+)\n.*?runbook: (\S+)`)

// alerts are the pages that the alerts point to, by the alerts' names.
func alerts() map[string]string {
	out := map[string]string{}
	for _, m := range alertRule.FindAllStringSubmatch(string(assets.PrometheusRules), -1) {
		out[m[1]] = m[2]
	}
	return out
}

// topics are the names that pgha help takes, but for the sections of pages.
func topics(app *cli.App) []string {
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
	for name := range alerts() {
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

// meant returns the name that was probably meant, or "".
func meant(typed string, names []string) string {
	begins := func(n string) bool { return len(typed) > 2 && strings.HasPrefix(n, typed) }
	if i := slices.IndexFunc(names, begins); i >= 0 {
		return names[i]
	}
	near := config.Nearest(typed, names)
	if near == "" || near[0] != typed[0] { // hardly anybody slips at once
		return ""
	}
	return near
}

// noCommand refuses a word that is none of the commands below path, and names the one
// that was probably meant, or else the remedy.
func noCommand(typed, path string, commands []*cli.Command, remedy string) error {
	var names []string
	for _, c := range commands {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	if near := meant(typed, names); near != "" {
		remedy = fmt.Sprintf("did you mean %s %s?", path, near)
	}
	return fmt.Errorf("no command %q: %s", typed, remedy)
}

var unknownFlag = regexp.MustCompile(`not defined: -+(\S+)$`)

// wrongFlag adds to an error of the library what to do.
func wrongFlag(err error, flags []cli.Flag, remedy string) error {
	if m := unknownFlag.FindStringSubmatch(err.Error()); m != nil {
		var names []string
		for _, f := range flags {
			names = append(names, f.Names()[0])
		}
		if near := meant(m[1], names); near != "" {
			return fmt.Errorf("%w: did you mean --%s? Else %s", err, near, remedy)
		}
	}
	return fmt.Errorf("%w: %s", err, remedy)
}
