package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/assets"
	"pgha/docs"
	"pgha/internal/ui/doctor"
)

const (
	maxTopicBytes    = 1000
	maxSearchResults = 6
)

func helpCommand() *cli.Command {
	return &cli.Command{
		Name: "help", Aliases: []string{"h"}, ArgsUsage: "[TOPIC]", HideHelpCommand: true,
		Usage: "explain a command, alert or check, or search the manual: pgha help topics lists the pages",
		BashComplete: func(c *cli.Context) {
			fmt.Fprintln(c.App.Writer, strings.Join(helpTopics(c.App), "\n"))
		},
		Action: showHelp,
	}
}

func showHelp(c *cli.Context) error {
	args := c.Args().Slice()
	// Messages name pages such as status and top, so a page takes precedence over the command of the same name.
	isPage := slices.Contains(docs.Topics(), strings.Join(args, "-"))
	switch {
	case len(args) == 0:
		return cli.ShowAppHelp(c)
	case args[0] == "topics":
		showMarkdown(c.Context, c.App.Writer, listTopics())
		return nil
	case isCommandPath(c.App.Commands, args) && !isPage:
		return c.App.RunContext(c.Context, slices.Concat([]string{"pgha"}, args, []string{"--help"}))
	}
	words := strings.Fields(strings.Join(args, " "))
	if len(strings.Join(words, " ")) > maxTopicBytes {
		return fmt.Errorf("the topic is longer than %d bytes: use fewer words", maxTopicBytes)
	}
	text := explainTopic(c.App, words)
	if text == "" {
		text = searchManual(words)
	}
	if text == "" {
		return unknownTopicError(c.App, words)
	}
	showMarkdown(c.Context, c.App.Writer, text)
	return nil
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

// explainTopic returns the page, the alert's page and the doctor check that the words name, or "".
func explainTopic(app *cli.App, words []string) string {
	topic := strings.Join(words, "-")
	text := docs.Find(cmp.Or(alertRunbooks()[topic], topic))
	if check, err := doctor.Find(topic); err == nil {
		text += "\n## The check in pgha doctor\n\n" + check.Explain()
	}
	if text != "" && isCommandPath(app.Commands, words) {
		text += "\nFor the options of the command, run `pgha " + strings.Join(words, " ") + " --help`.\n"
	}
	return strings.TrimLeft(text, "\n")
}

// searchManual returns a list of the pages that best match the words, or "".
func searchManual(words []string) string {
	matches := docs.Search(words)
	if len(matches) == 0 {
		return ""
	}
	var list strings.Builder
	list.WriteString("These pages match best:\n")
	for _, m := range matches[:min(len(matches), maxSearchResults)] {
		fmt.Fprintf(&list, "\n%s\n    pgha help %s\n", m.Title, m.Topic)
	}
	return list.String()
}

func unknownTopicError(app *cli.App, words []string) error {
	query := strings.Join(words, " ")
	if suggestion := suggestName(strings.Join(words, "-"), helpTopics(app)); suggestion != "" {
		return fmt.Errorf("no help on %q: did you mean pgha help %s?", query, suggestion)
	}
	return fmt.Errorf("no help on %q: pgha help triage lists the symptoms, and pgha help topics lists the pages", query)
}

var alertRulePattern = regexp.MustCompile(`(?s)- alert: (\w+)\n.*?runbook: (\S+)`)

// alertRunbooks returns each alert's page by the alert's name.
func alertRunbooks() map[string]string {
	out := map[string]string{}
	for _, m := range alertRulePattern.FindAllStringSubmatch(string(assets.PrometheusRules), -1) {
		out[m[1]] = m[2]
	}
	return out
}

// helpTopics returns the names that pgha help accepts, except for page sections.
func helpTopics(app *cli.App) []string {
	out := slices.Concat([]string{"topics"}, visibleNames(app.Commands), docs.Topics())
	for _, c := range doctor.Checks() {
		out = append(out, c.ID)
	}
	for name := range alertRunbooks() {
		out = append(out, name)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func listTopics() string {
	var list strings.Builder
	list.WriteString("In an incident, begin with `pgha help triage`. A new user begins with `pgha help overview`. " +
		"A topic can also be a command, an alert, a doctor check, or words to search for.\n")
	for _, part := range docs.Parts {
		fmt.Fprintf(&list, "\n## %s\n\n| topic | page |\n|---|---|\n", part.Title)
		for _, name := range part.Topics() {
			fmt.Fprintf(&list, "| %s | %s |\n", name, docs.Title(name))
		}
	}
	return list.String()
}
