package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"pgha/docs"
)

// TestHelpOnTopics checks that the pages referenced by doctor and the alerts are built into the binary.
func TestHelpOnTopics(t *testing.T) {
	for topic, want := range map[string]string{
		"replace-a-vm":                  "sudo pgha member replace n2",
		"docs/runbooks/replace-a-vm.md": "sudo pgha member replace n2",
		"docs/status.md#the-gate":       "## Fencing and the write lease",
		"the-gate":                      "## Fencing and the write lease",
		"switchover":                    "--at TIME",
		"switchover.md":                 "# Switchover and manual failover",
		"split brain":                   "# Fencing",
		"maxslewrate":                   "pgha help failures.md#clocks",
		"config set":                    "pgha config set [options] KEY=VALUE...",
		"slots":                         "Why it matters",
		"settings":                      "How to fix it",
		"PghaNoPrimary":                 "pgha failover --allow-data-loss",
		"topics":                        "Recover from the loss of quorum",
		"":                              "pgha join --witness TOKEN",
		"replace-a-vm.md --yes":         "sudo pgha member replace n2",
		"without-hands-pgha-up":         "(pgha help install.md#pre-shared-secrets)",
	} {
		var code int
		out, stderr := captureOutput(t, "", func() { code = run(append([]string{"pgha", "help"}, strings.Fields(topic)...)) })
		if code != 0 || stderr != "" || !strings.Contains(out, want) {
			t.Errorf("pgha help %s: exit status %d, %q, prints %q, want %q", topic, code, stderr, out, want)
		}
	}
	if len(alertRunbooks()) < 25 {
		t.Errorf("only %d alerts were found", len(alertRunbooks()))
	}
	for alert, page := range alertRunbooks() {
		if docs.Find(page) == "" {
			t.Errorf("pgha help %s: there is no %s", alert, page)
		}
	}
	if text := docs.Find("failures.md#clocks"); strings.Count(text, "\n#") != 0 {
		t.Errorf("the section goes on with the next: %s", text)
	}
}

// TestLegacyTopicNames checks old page and section names, which users and alerts exported by earlier versions still use.
func TestLegacyTopicNames(t *testing.T) {
	for topic, want := range map[string]string{
		"docs/operators-guide.md#backups":                                          "pgha backup on",
		"docs/operators-guide.md#certificates":                                     "pgha cert list",
		"docs/operators-guide.md#clocks":                                           "maxslewrate",
		"docs/operators-guide.md#connecting":                                       "sslmode=verify-full",
		"docs/operators-guide.md#failover":                                         "write lease",
		"docs/operators-guide.md#pgha-init":                                        "steady",
		"docs/operators-guide.md#status-line-by-line":                              "AT RISK",
		"docs/operators-guide.md#the-gate":                                         "write lease",
		"docs/operators-guide.md#troubleshooting-by-message":                       "pgha is not running on this host",
		"docs/operators-guide.md#what-happens-when-something-dies":                 "The primary's **host**",
		"docs/operators-guide.md#when-a-gate-stays-shut":                           "### When the primary stays fenced",
		"docs/runbooks/lost-majority.md":                                           "pgha recover quorum",
		"docs/runbooks/snapshots.md":                                               "pgha snapshot list",
		"docs/runbooks/switchover.md#there-is-no-primary-and-none-comes":           "pgha failover",
		"docs/runbooks/switchover.md#switching-automatic-failover-off-for-a-while": "pgha pause",
		"docs/runbooks/witness-lost.md":                                            "pgha member replace",
		"checksums":                                                                "pg_checksums --enable",
		"one-node-after-power-cut":                                                 "Start the other hosts",
		"operators-guide":                                                          "# Cluster health",
		"restored-vm":                                                              "status gives the steps",
		"rotate-ca":                                                                "pgha rotate ca --sign",
		"rotate-secrets":                                                           "pgha rotate passwords",
		"wiped-disk":                                                               "pgha member replace",
	} {
		if text := docs.Find(topic); !strings.Contains(text, want) {
			t.Errorf("pgha help %s shows %q, want %q", topic, text, want)
		}
	}
}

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
