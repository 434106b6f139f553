package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/docs"
	"pgha/internal/model/config"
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

// linkManualPages makes each command's help refer to the page that has the command's name as its name or alias, if any.
func linkManualPages(commands []*cli.Command) {
	for _, c := range commands {
		if docs.HasTopic(c.Name) {
			c.Description = strings.TrimSpace(c.Description + "\n\nMore: pgha help " + docs.PageOf(c.Name))
		}
	}
}

func visibleNames(commands []*cli.Command) (names []string) {
	for _, c := range commands {
		if !c.Hidden {
			names = append(names, c.Name)
		}
	}
	return names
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
