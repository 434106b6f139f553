package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// TestCommandHelp checks that help omits boilerplate and that the most used commands have examples.
func TestCommandHelp(t *testing.T) {
	examples := strings.Split("init,join,up,status,top,switchover,drill,config set,user create,db create,db extension add,db url,import,backup on,restore,operation,upgrade,upgrade postgres,member replace,notify add", ",")
	noise := regexp.MustCompile(`\(default: (false|0s)\)|CATEGORY:`)
	var walk func(path []string, commands []*cli.Command)
	walk = func(path []string, commands []*cli.Command) {
		for _, c := range commands {
			words := append(slices.Clone(path), c.Name)
			walk(words, c.Subcommands)
			if c.SkipFlagParsing {
				continue
			}
			name := strings.Join(words[1:], " ")
			out, _ := captureOutput(t, "", func() { run(append(words, "--help")) })
			if !strings.Contains(out, c.Usage) || noise.MatchString(out) {
				t.Errorf("pgha %s --help prints %s", name, out)
			}
			if strings.Contains(out, "EXAMPLES:\n   ") != slices.Contains(examples, name) {
				t.Errorf("pgha %s --help has no examples, or is not on this test's list", name)
			}
		}
	}
	walk([]string{"pgha"}, newApp().Commands)
}

func TestTopLevelHelpNamesEveryCommand(t *testing.T) {
	out, _ := captureOutput(t, "", func() { run([]string{"pgha", "--help"}) })
	if lines := strings.Count(out, "\n"); lines > 45 {
		t.Errorf("pgha --help has %d lines: move a command to otherGroups", lines)
	}
	for _, c := range newApp().VisibleCommands() {
		listed := regexp.MustCompile(`(?m)^     ` + c.Name + `  |^   \w+: +([a-z-]+, )*` + c.Name + `(,|$)`)
		if !listed.MatchString(out) {
			t.Errorf("pgha --help does not list %s", c.Name)
		}
	}
	for _, g := range otherGroups {
		for _, name := range g.commands {
			if !isCommandPath(newApp().Commands, []string{name}) {
				t.Errorf("pgha --help lists %s, which is no command", name)
			}
		}
	}
}
