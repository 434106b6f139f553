package main

import (
	stdcmp "cmp"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/charmbracelet/x/ansi"
	"github.com/google/go-cmp/cmp"

	"pgha/docs"
)

// help returns what pgha help prints for the words.
func help(t *testing.T, words string) string {
	t.Helper()
	var code int
	out, stderr := captureOutput(t, "", func() { code = run(append([]string{"pgha", "help"}, strings.Fields(words)...)) })
	if code != 0 || stderr != "" {
		t.Errorf("pgha help %s: exit status %d, %q", words, code, stderr)
	}
	return out
}

func TestHelpOnTopics(t *testing.T) {
	for topic, want := range map[string]string{
		"replace-a-vm":                  "sudo pgha member replace n2",
		"docs/runbooks/replace-a-vm.md": "sudo pgha member replace n2",
		"docs/status.md#the-gate":       "## Fencing and the write lease",
		"the-gate":                      "## Fencing and the write lease",
		"switchover":                    "run `pgha switchover --help`",
		"status":                        "# Cluster health",
		"restore":                       "--dropped-database NAME",
		"split brain":                   "# Two primaries",
		"maxslewrate":                   "pgha help wrong-clock#limits",
		"config set":                    "pgha config set [options] KEY=VALUE...",
		"slots":                         "Why it matters",
		"settings":                      "How to fix it",
		"PghaNoPrimary":                 "pgha failover --allow-data-loss",
		"topics":                        "Two of the three hosts are lost",
		"":                              "pgha join --witness TOKEN",
		"replace-a-vm.md --yes":         "sudo pgha member replace n2",
		"without-hands-pgha-up":         "(pgha help automation#pre-shared-secrets)",
		"manual":                        "(SECURITY.md in the",
	} {
		if out := help(t, topic); !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("pgha help %s prints %q, want %q", topic, out, want)
		}
	}
	if topics := help(t, "topics"); strings.Contains(topics, "BENCHMARKS") {
		t.Errorf("the topics include the design pages:\n%s", topics)
	}
	if text := docs.Find("wrong-clock#limits"); strings.Count(text, "\n#") != 0 {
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

// pageShownBy returns the page that pgha help prints for the words, or lists first.
func pageShownBy(t *testing.T, words string) string {
	t.Helper()
	if out := help(t, words); strings.HasPrefix(out, "These pages match best") {
		return docs.PageOf(regexp.MustCompile(`pgha help (\S+)`).FindStringSubmatch(out)[1])
	}
	return docs.PageOf(strings.ReplaceAll(words, " ", "-"))
}

func TestSearchesInAnIncident(t *testing.T) {
	for page, phrases := range map[string][]string{
		"no-primary": {"no primary", "NO LEADER", "primary is fenced", "manual failover", "database is down", "power outage",
			"failover did not happen", "primary server died"},
		"writes-fail":    {"read-only transaction", "writes wait"},
		"degraded":       {"degraded", "AT RISK", "host does not answer", "the witness is down", "one VM died"},
		"after-failover": {"was data lost", "why did it fail over"},
		"two-primaries":  {"split brain", "two primaries", "both servers think they are master"},
		"cannot-connect": {"cannot connect", "connection refused", "password authentication failed", "permission denied for table",
			"the database system is starting up",
			`no pg_hba.conf entry for host "10.1.2.3", user "billing", database "app", no encryption`},
		"slow-application":       {"too many connections", "queries hang", "database is slow", "deadlock detected"},
		"broken-host":            {"pgha is not running", "node won't start after reboot"},
		"unreachable-node":       {"node unreachable"},
		"replace-a-vm":           {"host is lost", "replace witness"},
		"recover":                {"two hosts lost", "lost quorum", "no quorum", "primary and witness dead"},
		"disaster-recovery":      {"both data nodes lost"},
		"vm-backups":             {"reverted snapshot", "cloned VM"},
		"new-addresses":          {"new IP addresses"},
		"restore-table":          {"dropped table", "wrong UPDATE", "deleted rows", "deleted data by accident"},
		"point-in-time-recovery": {"restore to an earlier time", "dropped database"},
		"damaged-data":           {"invalid page", "checksum failure", "corrupt data", "could not read block"},
		"full-disk":              {"disk full", "the disk is full now", "no space left on device"},
		"failed-disk":            {"I/O error", "read-only file system"},
		"reinit":                 {"replica lag", "WAL segment has already been removed"},
		"backups-fail":           {"backup failed", "archiving fails"},
		"deleted-backups":        {"ransomware"},
		"wraparound":             {"database is not accepting commands"},
		"wrong-clock":            {"clock is wrong"},
		"rotate":                 {"certificate expired"},
		"os-update":              {"reboot a server"},
		"users":                  {"forgot postgres password", "read-only user"},
		"watch":                  {"where are the logs"},
		"notifications":          {"send email alerts"},
		"firewall":               {"locked out"},
	} {
		for _, phrase := range phrases {
			if got := pageShownBy(t, phrase); got != page {
				t.Errorf("pgha help %s leads to %q, want %q", phrase, got, page)
			}
		}
	}
}

// The golden file lets a review see whether each topic of a message, and each alert, opens the right page.
func TestTopicsOfMessagesAndAlerts(t *testing.T) {
	var topics []string
	for _, c := range collectMentions(t, "../..") {
		if path.Ext(c.file) == ".md" || len(c.words) == 0 || c.words[0] != "help" {
			continue
		}
		argv, _ := validateMention(c) // TestMentionedCommandsAreValid reports errors
		if len(argv) > 2 && argv[2] != "topics" && !placeholderPattern.MatchString(argv[2]) {
			topics = append(topics, argv[2])
		}
	}
	for alert := range alertRunbooks() {
		topics = append(topics, alert)
	}
	slices.Sort(topics)
	var list strings.Builder
	for _, topic := range slices.Compact(topics) {
		heading, _, _ := strings.Cut(help(t, topic), "\n\n")
		if !strings.HasPrefix(heading, "#") {
			t.Errorf("pgha help %s prints no page, but %q", topic, heading)
		}
		page := docs.PageOf(stdcmp.Or(alertRunbooks()[topic], topic))
		list.WriteString(topic + "\t" + page + "\t" + strings.Join(strings.Fields(heading), " ") + "\n")
	}
	checkFile(t, "testdata/help_topics.txt", align(list.String()))
}

func TestLayOutMarkdown(t *testing.T) {
	page := `# Title

<!-- a comment -->
**One** two three four five six seven eight
nine, then (pgha help no-primary).

1. An item that is too long for one line of
   the terminal:

       sudo pgha status   # a command that stays as it is

   * A nested item.
* Another.

` + "```text\n| output  | stays\n```" + `

| key | meaning |
|---|--:|
| a\|b | one two three four five six seven eight nine |

| a long heading | b | c |
|---|---|---|
| first | one two three | - |
| second | four | five six seven eight nine |
`
	want := `# Title

One two three four five six seven eight
nine, then (pgha help no-primary).

1. An item that is too long for one line
   of the terminal:

       sudo pgha status   # a command that stays as it is

   * A nested item.
* Another.

| output  | stays

key  meaning
----------------------------------------
a|b  one two three four five six seven
     eight nine

first
  b: one two three

second
  b: four
  c: five six seven eight nine`
	if diff := cmp.Diff(want, strings.Join(layOutMarkdown(page, 40), "\n")); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

// Only code and single long words may be wider than the terminal.
func TestPagesFitOnTerminal(t *testing.T) {
	for _, part := range docs.Parts {
		for _, name := range part.Topics() {
			page := docs.Find(name)
			for _, line := range layOutMarkdown(page, screenColumns) {
				isCode := strings.Contains(strings.ReplaceAll(page, "…", "..."), "\n"+line+"\n") && !strings.HasPrefix(line, "|")
				isOneWord := !strings.Contains(strings.ReplaceAll(strings.TrimSpace(line), "pgha help ", ""), " ")
				if ansi.StringWidth(line) > screenColumns && !isCode && !isOneWord {
					t.Errorf("%s: the terminal would break this line: %s", name, line)
				}
			}
		}
	}
}
