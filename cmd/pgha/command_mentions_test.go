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
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ui/doctor"
)

// stopWords may continue a sentence after "pgha", or after a command whose next word must come from a fixed set. If another word
// fails the test, reword the text, add punctuation after the command, or extend this list.
var stopWords = strings.Fields(`a again and at by cannot did does first for has have here in is it knows lists must names of on or owns puts
	reads runs says shows that then there to was when which with without writes`)

// TestMentionedCommandsAreValid checks every command mentioned in a document, alert, web page, doctor finding or message: its
// flags, its argument count, and the settings, components, rules and checks that it names.
func TestMentionedCommandsAreValid(t *testing.T) {
	commands := collectMentions(t, "../..")
	seen := map[string]bool{}
	for _, c := range commands {
		argv, err := validateMention(c)
		if err != nil {
			t.Errorf("%s:%d says pgha %s: %v", c.file, c.line, strings.Join(c.words, " "), err)
		}
		seen[strings.Join(argv, " ")] = true
	}
	if len(seen) < 200 {
		t.Errorf("only %d commands were found in the texts", len(seen))
	}
	for _, c := range newApp().Commands {
		if !c.Hidden && !slices.ContainsFunc(commands, func(x commandMention) bool { return len(x.words) > 0 && c.HasName(x.words[0]) }) {
			t.Errorf("no text names pgha %s", c.Name)
		}
	}
}

// markdownCommands returns the commands found in text, joined by "|".
func markdownCommands(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "page.md")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	found, err := scanMarkdown(file)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, c := range found {
		out = append(out, strings.Join(c.words, " "))
	}
	return strings.Join(out, "|")
}

// TestMentionDetection checks that invalid mentions are caught and valid text passes.
func TestMentionDetection(t *testing.T) {
	for text, wantErr := range map[string]string{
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
		for _, c := range scanProse(text, 1) {
			_, e := validateMention(c)
			err = errors.Join(err, e)
		}
		if wantErr == "" && err != nil || wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr)) {
			t.Errorf("%s: %v, want %q", text, err, wantErr)
		}
	}
	const page = "Text `pgha config\nshow`.\n\n    n1# pgha reload\n    sudo pgha config set drain=5s  # short\n\n* list\n    `pgha pause`\n\n```\npgha resume; pgha watch\n```\n"
	if got := markdownCommands(t, page); got != "reload|config set drain=5s|resume|watch|config show|pause" {
		t.Errorf("found %s", got)
	}
}

// validateMention parses c with the real command line parser, without running the command. It returns the argv, or nil if the
// text only refers to pgha itself.
func validateMention(c commandMention) ([]string, error) {
	app := newApp()
	command, words, err := resolveCommand(app, c)
	if command == nil || err != nil || len(words) > 0 && words[0] == dynamicValue && len(command.Subcommands) > 0 {
		return nil, err
	}
	argv := append([]string{"pgha"}, c.words[:len(c.words)-len(words)]...)
	if command.SkipFlagParsing {
		return argv, nil
	}
	argv = append(argv, extractArgs(command, words, c.prose)...)
	app.Writer = io.Discard // silences --help
	reached := false
	stubActions(app.Commands, func(ctx *cli.Context) error {
		reached = true
		return checkArguments(ctx)
	})
	err = app.Run(reorderArgs(app, argv))
	if err == nil && !reached && !slices.Contains(argv, "--help") {
		err = errors.New("no command is run")
	}
	return argv, err
}

// resolveCommand returns the mentioned command and the words after its name.
func resolveCommand(app *cli.App, c commandMention) (*cli.Command, []string, error) {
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
	case command == nil && !c.prose && !slices.Contains(stopWords, words[0]) && regexp.MustCompile(`^[a-z-]+$`).MatchString(words[0]),
		command == nil && isCommandAnagram(app, words[0]),
		// A command that only groups subcommands has no flags but --yes and --verbose.
		command != nil && len(commands) > 0 && len(command.Flags) == 2 && !slices.Contains(stopWords, words[0]) && words[0] != dynamicValue:
		return nil, nil, fmt.Errorf("no command %q", words[0])
	}
	return command, words, nil
}

// isCommandAnagram reports whether word is a command name with transposed letters.
func isCommandAnagram(app *cli.App, word string) bool {
	letters := func(s string) string {
		b := []byte(s)
		slices.Sort(b)
		return string(b)
	}
	return slices.ContainsFunc(app.Commands, func(c *cli.Command) bool { return letters(c.Name) == letters(word) })
}

var placeholderPattern = regexp.MustCompile(`^[A-Z_]+$|BLANK|^…$`)

// extractArgs returns a command's flags and arguments, replacing flag placeholders with valid values. In prose, the first word
// that cannot be an argument ends the command.
func extractArgs(command *cli.Command, words []string, prose bool) []string {
	hasKnownArgs := strings.Contains(command.ArgsUsage, "|") ||
		slices.Contains([]string{"KEY", "KEY=VALUE...", "[ID]", "RULE", "[TOPIC]"}, command.ArgsUsage)
	var out []string
	for i := 0; i < len(words); i++ {
		w := words[i]
		switch {
		case len(w) > 1 && w[0] == '-':
			out = append(out, strings.TrimSuffix(w, dynamicValue))
			if takesValue(command, w) && i+1 < len(words) {
				i++
				out = append(out, sampleFlagValue(command, w, words[i]))
			} else if takesValue(command, w) { // mentioned without a value
				out = append(out, sampleFlagValue(command, w, dynamicValue))
			}
		case slices.Contains(stopWords, w), w == "flags",
			prose && !hasKnownArgs && !placeholderPattern.MatchString(w) && regexp.MustCompile(`^[a-zA-Z]+$`).MatchString(w):
			return out
		default:
			out = append(out, w)
		}
	}
	return out
}

// sampleFlagValue replaces a placeholder with a value of the flag's type.
func sampleFlagValue(command *cli.Command, flag, value string) string {
	if !placeholderPattern.MatchString(value) {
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

// stubActions replaces the action of every command and subcommand.
func stubActions(commands []*cli.Command, action cli.ActionFunc) {
	for _, c := range commands {
		c.Action = action
		stubActions(c.Subcommands, action)
	}
}

// checkArguments validates a command's arguments as the command itself would.
func checkArguments(c *cli.Context) error {
	usage := c.Command.ArgsUsage
	maxArgs := len(strings.Fields(usage))
	if strings.Contains(usage, "...") || usage == "RULE" {
		maxArgs = c.NArg()
	}
	if c.NArg() > maxArgs {
		return fmt.Errorf("%s takes %d arguments at most", c.Command.HelpName, maxArgs)
	}
	for _, rule := range c.StringSlice("rule") {
		if _, err := harden.Find(rule); err != nil && !placeholderPattern.MatchString(rule) {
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
	isPlaceholder := placeholderPattern.MatchString(key)
	switch name := strings.TrimPrefix(c.Command.HelpName, "pgha "); {
	case isPlaceholder:
	case name == "logs":
		_, err = logQuery(c, time.Now())
	case name == "doctor explain":
		_, err = doctor.Find(a)
	case name == "help" && !slices.Contains(helpTopics(c.App), a) && docs.Find(a) == "":
		err = fmt.Errorf("no help on %q", a)
	case name == "harden show":
		_, err = harden.Find(a)
	case name == "completion" && !slices.Contains([]string{"bash", "zsh", "fish"}, a):
		err = fmt.Errorf("no shell %q", a)
	case name == "firewall allow" || name == "firewall deny":
		if text := strings.Join(c.Args().Slice(), " "); !regexp.MustCompile(`[A-Z]{4}`).MatchString(text) {
			_, err = firewall.ParseCustomRule(c.Command.Name + " " + text)
		}
	case name == "config get" || name == "config unset":
		err = config.CheckKey(a)
	case name == "config set" && !assigned:
		err = fmt.Errorf("%s is no KEY=VALUE", a)
	case name == "config set":
		change := config.Change{Key: strings.TrimRight(key, "+-"), Value: value}
		if err = config.CheckKey(change.Key); err != nil ||
			placeholderPattern.MatchString(value) && !strings.HasPrefix(key, config.ParameterPrefix) {
			return err
		}
		if change.Key != key {
			change.Op = config.ChangeAdd // there is nothing yet to remove
		}
		if change.Key == config.ParameterPrefix+config.PreloadParameter { // the daemon resolves it first
			if change, err = config.ChangeLibraries("", change); err != nil {
				return err
			}
		}
		_, err = config.Apply(cluster.Settings{}, c.String("node"), []config.Change{change})
	}
	return err
}
