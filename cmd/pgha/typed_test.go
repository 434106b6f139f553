package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/docs"
	"pgha/internal/host/firewall"
	"pgha/internal/host/harden"
	"pgha/internal/model/config"
	"pgha/internal/ui/doctor"
)

// goesOn are words with which a sentence goes on behind "pgha", or behind a command
// whose next word would have to be one of a few. Whoever writes another one sees it
// in this test, and chooses: another word, a sign behind the command, or this list.
var goesOn = strings.Fields(`a again and at by cannot did does first for has have here in is it knows lists must names of on or owns puts
	reads runs says shows that then there to was when which with without writes`)

// Every command that a document, an alert, a page, doctor or a message names is one
// that pgha takes: with its flags, as many arguments, and settings, components,
// rules and checks that there are.
func TestTypedCommands(t *testing.T) {
	commands := typedCommands(t, "../..")
	done := map[string]bool{}
	for _, c := range commands {
		argv, err := tryTyped(c)
		if err != nil {
			t.Errorf("%s:%d says pgha %s: %v", c.file, c.line, strings.Join(c.words, " "), err)
		}
		done[strings.Join(argv, " ")] = true
	}
	if len(done) < 200 {
		t.Errorf("only %d commands were found in the texts", len(done))
	}
	for _, c := range newApp().Commands {
		if !c.Hidden && !slices.ContainsFunc(commands, func(x typed) bool { return len(x.words) > 0 && c.HasName(x.words[0]) }) {
			t.Errorf("no text names pgha %s", c.Name)
		}
	}
}

// pageCommands are the commands that are found on a page of documentation.
func pageCommands(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "page.md")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	found, err := inMarkdown(file)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, c := range found {
		out = append(out, strings.Join(c.words, " "))
	}
	return strings.Join(out, "|")
}

// What the test is to find, and what it must let pass.
func TestTypedCommandsFound(t *testing.T) {
	for text, wrong := range map[string]string{
		"pgha logs postgres on that node":              "",
		"pgha logs postgresbaum says why":              "no component",
		"see pgha statsu":                              "no command",
		"pgha is silent":                               "",
		"see it with pgha user password NAME":          "no command",
		"wait: pgha user list shows them":              "",
		"pgha config set max_connections=N --restart.": "no setting",
		"pgha config set postgresql.max_connections=N": "",
		"pgha config set profile=fats":                 "fats",
		"pgha reinit NODE --discrad":                   "not defined",
		"pgha restart --rolling --pending, then":       "",
		"pgha firewall allow 'udp9100'":                "udp9100",
		"pgha doctor explain nonsense":                 "nonsense",
		"pgha harden show sshd-max-auth-tries":         "",
		"pgha help replace-a-vm":                       "",
		"pgha help replace-a-wm":                       "no help",
		"pgha switchover BLANK BLANK":                  "argument",
	} {
		var err error
		for _, c := range inProse(text, 1) {
			_, e := tryTyped(c)
			err = errors.Join(err, e)
		}
		if wrong == "" && err != nil || wrong != "" && (err == nil || !strings.Contains(err.Error(), wrong)) {
			t.Errorf("%s: %v, want %q", text, err, wrong)
		}
	}
	const page = "Text `pgha config\nshow`.\n\n    n1# pgha reload\n    sudo pgha config set drain=5s  # short\n\n* list\n    `pgha pause`\n\n```\npgha resume; pgha watch\n```\n"
	if got := pageCommands(t, page); got != "reload|config set drain=5s|resume|watch|config show|pause" {
		t.Errorf("found %s", got)
	}
}

// tryTyped has the real command line take a command, without running it, and
// returns what was typed: nothing if the text speaks of pgha itself.
func tryTyped(c typed) ([]string, error) {
	app := newApp()
	command, words, err := findTyped(app, c)
	if command == nil || err != nil || len(words) > 0 && words[0] == blank && len(command.Subcommands) > 0 {
		return nil, err
	}
	argv := append([]string{"pgha"}, c.words[:len(c.words)-len(words)]...)
	if command.SkipFlagParsing {
		return argv, nil
	}
	argv = append(argv, wordsOf(command, words, c.prose)...)
	app.Writer = io.Discard // of --help
	reached := false
	dry(app.Commands, func(ctx *cli.Context) error {
		reached = true
		return checkTyped(ctx)
	})
	err = app.Run(flagsFirst(app, argv))
	if err == nil && !reached && !slices.Contains(argv, "--help") {
		err = errors.New("no command is run")
	}
	return argv, err
}

// findTyped finds which command is meant, and the words behind its name.
func findTyped(app *cli.App, c typed) (*cli.Command, []string, error) {
	var command *cli.Command
	words, commands := c.words, app.Commands
	for len(words) > 0 {
		i := slices.IndexFunc(commands, func(x *cli.Command) bool { return x.HasName(words[0]) })
		if i < 0 {
			break
		}
		command, words, commands = commands[i], words[1:], commands[i].Subcommands
	}
	switch {
	case len(words) == 0 || strings.HasPrefix(words[0], "-") || words[0] == "help":
	case command == nil && !c.prose && !slices.Contains(goesOn, words[0]) && regexp.MustCompile(`^[a-z-]+$`).MatchString(words[0]),
		command == nil && near(app, words[0]),
		// What only groups others has no flag but --yes.
		command != nil && len(commands) > 0 && len(command.Flags) == 1 && !slices.Contains(goesOn, words[0]) && words[0] != blank:
		return nil, nil, fmt.Errorf("no command %q", words[0])
	}
	return command, words, nil
}

// near says whether a word looks like the name of a command with a slip.
func near(app *cli.App, word string) bool {
	letters := func(s string) string {
		b := []byte(s)
		slices.Sort(b)
		return string(b)
	}
	return slices.ContainsFunc(app.Commands, func(c *cli.Command) bool { return letters(c.Name) == letters(word) })
}

var placeholder = regexp.MustCompile(`^[A-Z_]+$|BLANK|^…$`)

// wordsOf are a command's flags and arguments. Placeholders of flags become values
// that fit. In prose the first word that can be no argument ends the command.
func wordsOf(command *cli.Command, words []string, prose bool) []string {
	few := strings.Contains(command.ArgsUsage, "|") || slices.Contains([]string{"KEY", "KEY=VALUE...", "[ID]", "RULE", "[TOPIC]"}, command.ArgsUsage)
	var out []string
	for i := 0; i < len(words); i++ {
		w := words[i]
		switch {
		case len(w) > 1 && w[0] == '-':
			out = append(out, strings.TrimSuffix(w, blank))
			if takesValue(command, w) && i+1 < len(words) {
				i++
				out = append(out, fitting(command, w, words[i]))
			} else if takesValue(command, w) { // the flag alone is named
				out = append(out, fitting(command, w, blank))
			}
		case slices.Contains(goesOn, w), w == "flags", prose && !few && !placeholder.MatchString(w) && regexp.MustCompile(`^[a-zA-Z]+$`).MatchString(w):
			return out
		default:
			out = append(out, w)
		}
	}
	return out
}

// fitting is a value that a flag takes, where the text has a placeholder.
func fitting(command *cli.Command, flag, value string) string {
	if !placeholder.MatchString(value) {
		return value
	}
	for _, f := range command.Flags {
		if !slices.Contains(f.Names(), strings.TrimLeft(flag, "-")) {
			continue
		}
		switch f.(type) {
		case *cli.IntFlag, *cli.UintFlag:
			return "1"
		case *cli.DurationFlag:
			return "1m"
		case *cli.GenericFlag:
			return "tcp/9100"
		}
	}
	return value
}

// dry has all commands do the same thing instead of their own.
func dry(commands []*cli.Command, action cli.ActionFunc) {
	for _, c := range commands {
		c.Action = action
		dry(c.Subcommands, action)
	}
}

// checkTyped checks the arguments of a command as the command itself would.
func checkTyped(c *cli.Context) error {
	usage := c.Command.ArgsUsage
	most := len(strings.Fields(usage))
	if strings.Contains(usage, "...") || usage == "RULE" {
		most = c.NArg()
	}
	if c.NArg() > most {
		return fmt.Errorf("%s takes %d arguments at most", c.Command.HelpName, most)
	}
	for _, rule := range c.StringSlice("rule") {
		if _, err := harden.Find(rule); err != nil && !placeholder.MatchString(rule) {
			return err
		}
	}
	for _, a := range c.Args().Slice() {
		if err := checkArgument(c, a); err != nil {
			return err
		}
	}
	return nil
}

func checkArgument(c *cli.Context, a string) (err error) {
	key, value, assigned := strings.Cut(a, "=")
	open := placeholder.MatchString(key)
	switch name := strings.TrimPrefix(c.Command.HelpName, "pgha "); {
	case open:
	case name == "logs":
		_, err = logQuery(c, time.Now())
	case name == "doctor explain":
		_, err = doctor.Find(a)
	case name == "help" && !slices.Contains(topics(c.App), a) && docs.Find(a) == "":
		err = fmt.Errorf("no help on %q", a)
	case name == "harden show":
		_, err = harden.Find(a)
	case name == "completion" && !slices.Contains([]string{"bash", "zsh", "fish"}, a):
		err = fmt.Errorf("no shell %q", a)
	case name == "firewall allow" || name == "firewall deny":
		if text := strings.Join(c.Args().Slice(), " "); !regexp.MustCompile(`[A-Z]{4}`).MatchString(text) {
			_, err = firewall.ParseExtra(c.Command.Name + " " + text)
		}
	case name == "config get" || name == "config unset":
		err = config.CheckKey(a)
	case name == "config set" && !assigned:
		err = fmt.Errorf("%s is no KEY=VALUE", a)
	case name == "config set":
		change := config.Change{Key: strings.TrimRight(key, "+-"), Value: value}
		if err = config.CheckKey(change.Key); err != nil || placeholder.MatchString(value) && !strings.HasPrefix(key, config.ParameterPrefix) {
			return err
		}
		if change.Key != key {
			change.Op = config.ChangeAdd // there is nothing yet to remove
		}
		err = config.CheckChange(c.String("node"), change)
	}
	return err
}
