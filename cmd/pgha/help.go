package main

import (
	"cmp"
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

const defaultUsage = `{{template "usageTemplate" .}}`

var (
	commandHelpTemplate    = strings.Replace(cli.CommandHelpTemplate, defaultUsage, "{{.HelpName}}"+usageTemplate, 1) + examplesTemplate
	subcommandHelpTemplate = strings.Replace(cli.SubcommandHelpTemplate, defaultUsage, "{{.HelpName}} [COMMAND]"+usageTemplate, 1) +
		examplesTemplate
)

// appHelpTemplate returns the template of pgha --help.
func appHelpTemplate(app *cli.App) string {
	var list strings.Builder
	for _, g := range commonGroups {
		fmt.Fprintf(&list, "\n   %s:", g.title)
		for _, name := range g.commands {
			fmt.Fprintf(&list, "\n     %s\t%s", name, app.Command(name).Usage)
		}
	}
	list.WriteString("\n\nMORE COMMANDS:")
	for _, g := range otherGroups {
		fmt.Fprintf(&list, "\n   %s:\t%s", g.title, strings.Join(g.commands, ", "))
	}
	list.WriteString("\n\n   Use pgha help NAME to " + app.Command("help").Usage)
	return strings.Replace(cli.AppHelpTemplate, `{{template "visibleCommandCategoryTemplate" .}}`, list.String(), 1)
}

// simplifyHelp removes boolean defaults from the commands' help.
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
	for _, c := range commands {
		if docs.HasTopic(c.Name) {
			c.Description = strings.TrimSpace(c.Description + "\n\nMore: pgha help " + c.Name + ".md")
		}
	}
}

func helpCommand() *cli.Command {
	return &cli.Command{
		Name: "help", Aliases: []string{"h"}, ArgsUsage: "[TOPIC]", HideHelpCommand: true,
		Usage: "explain a command, alert or check, or search the manual: pgha help topics lists the pages",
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
			}
			return printTopic(c.App, strings.Fields(strings.Join(c.Args().Slice(), " ")))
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

// printTopic prints the manual page, doctor check or alert runbook that the words name. Otherwise it searches the manual.
func printTopic(app *cli.App, words []string) error {
	topic := strings.Join(words, "-")
	if len(topic) > maxTopicBytes {
		return fmt.Errorf("the topic is longer than %d bytes: use fewer words", maxTopicBytes)
	}
	page := cmp.Or(docs.Find(topic), docs.Find(alertRunbooks()[topic]))
	fmt.Fprint(app.Writer, page)
	if check, err := doctor.Find(topic); err == nil {
		if page != "" {
			fmt.Fprint(app.Writer, "\n## The check in pgha doctor\n\n")
		}
		doctor.Explain(app.Writer, check)
		return nil
	}
	if page != "" {
		return nil
	}
	query := strings.Join(words, " ")
	if matches := docs.Search(words); len(matches) > 0 {
		fmt.Fprintf(app.Writer, "Best matches for %q in the manual:\n", query)
		for _, m := range matches[:min(len(matches), maxSearchResults)] {
			fmt.Fprintf(app.Writer, "\npgha help %s\n    %s\n", m.Topic, m.Excerpt)
		}
		return nil
	}
	if suggestion := suggestName(topic, helpTopics(app)); suggestion != "" {
		return fmt.Errorf("no help on %q: did you mean pgha help %s?", query, suggestion)
	}
	return fmt.Errorf("no help on %q: pgha help topics lists the pages", query)
}

const (
	maxTopicBytes    = 1000
	maxSearchResults = 8
)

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

func visibleNames(commands []*cli.Command) (names []string) {
	for _, c := range commands {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	return names
}

func listTopics(w io.Writer) error {
	t := newTable(w)
	for _, name := range docs.Topics() {
		fmt.Fprintf(t, "%s.md\t%s\n", name, docs.Title(name))
	}
	fmt.Fprint(t, "\nA topic can also be a command, an alert, a doctor check, or words to search for.\n")
	return t.Flush()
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

// equivalents answers the commands that other programs have.
var equivalents = map[string]string{
	"start":     "to start this node, run systemctl start pgha",
	"stop":      "to stop this node, run systemctl stop pgha",
	"list":      "use pgha status for the nodes, or pgha db list",
	"nodes":     "use pgha status, or pgha member list",
	"ui":        "use pgha page for the web page, or pgha watch",
	"web":       "use pgha page for the web page",
	"install":   "use pgha init, or pgha join on further hosts",
	"uninstall": "to take this host out of service, use pgha reset",
}

// synonyms are the words for one action. Each group of subcommands uses one of them.
var synonyms = [][]string{
	{"create", "add", "new"}, {"drop", "remove", "delete", "rm"}, {"list", "show", "ls"}, {"on", "enable"}, {"off", "disable"},
}

// findSynonym returns the one of names that means the same as input, or "".
func findSynonym(input string, names []string) string {
	for _, words := range synonyms {
		for _, name := range names {
			if slices.Contains(words, input) && slices.Contains(words, name) {
				return name
			}
		}
	}
	return ""
}

// unknownCommandError returns the error for an unknown subcommand of path. It names an equivalent or a similar command, falling back
// to remedy.
func unknownCommandError(input, path string, commands []*cli.Command, remedy string) error {
	names := visibleNames(commands)
	if equivalent, ok := equivalents[input]; ok && path == "pgha" {
		remedy = equivalent
	} else if suggestion := cmp.Or(findSynonym(input, names), suggestName(input, names)); suggestion != "" {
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
			return fmt.Errorf("%w: did you mean --%s? Otherwise %s", err, suggestion, remedy)
		}
	}
	return fmt.Errorf("%w: %s", err, remedy)
}
