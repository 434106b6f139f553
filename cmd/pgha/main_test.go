package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/host/logs"
	"pgha/internal/lab/netlab"
)

func TestMain(m *testing.M) {
	netlab.RunIfInit()
	os.Exit(m.Run())
}

// captureOutput runs f with in as stdin and returns its stdout and stderr.
func captureOutput(t *testing.T, in string, f func()) (stdout, stderr string) {
	t.Helper()
	file := func(name, text string) *os.File {
		f, err := os.CreateTemp(t.TempDir(), name)
		if err == nil {
			_, err = f.WriteString(text)
		}
		if err == nil {
			_, err = f.Seek(0, io.SeekStart)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	oldIn, oldOut, oldErr := os.Stdin, os.Stdout, os.Stderr
	defer func() { os.Stdin, os.Stdout, os.Stderr = oldIn, oldOut, oldErr }()
	i, o, e := file("in", in), file("out", ""), file("err", "")
	os.Stdin, os.Stdout, os.Stderr = i, o, e
	f()
	read := func(f *os.File) string {
		b, err := os.ReadFile(f.Name())
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	return read(o), read(e)
}

// TestUsageErrors checks that an invalid command line runs nothing and prints only one line, with a remedy, to stderr. No case
// touches the host.
func TestUsageErrors(t *testing.T) {
	checkUsageErrors(t, []usageCase{
		{"bogus", 1, `no command "bogus": see pgha help`},
		{"switchovr", 1, `no command "switchovr": did you mean pgha switchover?`},
		{"start", 1, "systemctl start pgha"},
		{"stop", 1, "systemctl stop pgha"},
		{"list", 1, "pgha status"},
		{"nodes", 1, "pgha member list"},
		{"ui", 1, "use pgha page"},
		{"uninstall", 1, "pgha reset"},
		{"db delete", 1, "did you mean pgha db drop?"},
		{"notify add", 1, "notify add needs one KIND"},
		{"notify add pager", 1, "the kind of a target must be"},
		{"import", 1, "import needs --from-file"},
		{"maint", 1, "did you mean pgha maintenance?"},
		{"config sett", 1, `no command "sett": did you mean pgha config set?`},
		{"status --jsn", 3, "not defined: -jsn: did you mean --json?"},
		{"config set --restrat x=1", 1, "did you mean --restart?"},
		{"--versin", 1, "did you mean --version?"},
		{"help bogus", 1, `no help on "bogus": pgha help triage lists the symptoms`},
		{"help replace-a-wm", 1, "did you mean pgha help replace-a-vm?"},
		{"help config zett", 1, `no help on "config zett"`},
		{"--bogus", 1, "not defined: -bogus: see pgha help"},
		{"init --bogus", 1, "not defined: -bogus: see pgha init --help"},
		{"init --name", 1, "needs an argument: -name: see pgha init --help"},
		{"init n1", 1, `init takes no argument, but was given "n1"`},
		{"join --bogus", 1, "see pgha join --help"},
		{"run x", 1, "run takes no argument"},
		{"reset x", 1, "reset takes no argument"},
		{"demo x", 1, "demo takes no argument"},
		{"version x", 1, "version takes no argument"},
		{"status x", 3, "use pgha status alone"},
		{"status --bogus", 3, "see pgha status --help"},
		{"token bogus", 1, "use pgha token with one of create, generate, list, revoke"},
		{"token create x", 1, `token create takes no argument, but was given "x"`},
		{"token create --ttl soon", 1, "see pgha token create --help"},
		{"token create --uses many", 1, "see pgha token create --help"},
		{"admin-password new", 1, `admin-password takes no argument, but was given "new"`},
		{"page n1", 1, "page takes no argument"},
		{"scrape-token x", 1, "scrape-token takes no argument"},
		{"token revoke", 1, "needs one token's ID: see pgha token list"},
		{"monitoring export", 1, "needs one directory: pgha monitoring export DIR"},
		{"monitoring bogus", 1, "use pgha monitoring with one of export, rules, dashboard"},
		{"token revoke a b", 1, "needs one token's ID"},
		{"token list x", 1, "token list takes no argument"},
		{"cert bogus", 1, "use pgha cert with one of list, renew, ca"},
		{"cert ca x", 1, "cert ca takes no argument"},
		{"logs a b", 1, "logs takes one component"},
		{"logs bogus", 1, "use one of pgha, etcd, patroni, postgres, haproxy"},
		{"logs --lines -1", 1, "--lines must not be negative"},
		{"logs --lines many", 1, "see pgha logs --help"},
		{"psql --node", 1, "--node needs the name"},
		{"completion ksh", 1, "use bash, zsh or fish"},
		{"backup bogus", 1, "use pgha backup alone, or with one of on, now, list, off, check"},
		{"doctor bogus", 3, "use pgha doctor alone, or with one of explain"},
		{"upgrade bogus", 1, "use pgha upgrade alone, or with one of postgres"},
		{"harden bogus", 1, "use pgha harden with one of check, plan, apply, revert, show"},
		{"harden check x", 1, `harden check takes no argument, but was given "x"`},
		{"harden show nonsense", 1, `no rule "nonsense": pgha harden show lists them`},
		{"harden show a b", 1, "harden show takes one rule"},
	})
}

type usageCase struct {
	args string
	code int
	want string
}

func checkUsageErrors(t *testing.T, cases []usageCase) {
	t.Helper()
	for _, tc := range cases {
		t.Run(tc.args, func(t *testing.T) {
			var code int
			out, stderr := captureOutput(t, "", func() { code = run(append([]string{"pgha"}, strings.Fields(tc.args)...)) })
			if code != tc.code || out != "" {
				t.Errorf("exit status %d, want %d; standard output %q", code, tc.code, out)
			}
			if !strings.HasPrefix(stderr, "pgha: ") || strings.Count(stderr, "\n") != 1 || !strings.Contains(stderr, tc.want) {
				t.Errorf("standard error %q, want one line with %q", stderr, tc.want)
			}
		})
	}
}

func TestAllCommandsAcceptYes(t *testing.T) {
	var walk func(path []string, commands []*cli.Command)
	walk = func(path []string, commands []*cli.Command) {
		for _, c := range commands {
			words := append(slices.Clone(path), c.Name)
			walk(words, c.Subcommands)
			if c.SkipFlagParsing || c.Name == "help" {
				continue
			}
			for _, flag := range []string{"--yes", "-y"} {
				app, accepted := newApp(), false
				stubActions(app.Commands, func(ctx *cli.Context) error { accepted = ctx.Bool("yes"); return nil })
				if err := app.Run(reorderArgs(app, append(slices.Clone(words), flag))); err != nil || !accepted {
					t.Errorf("%s %s: taken %v, %v", strings.Join(words, " "), flag, accepted, err)
				}
			}
		}
	}
	walk([]string{"pgha"}, newApp().Commands)
}

func TestMutatingCommandsHaveDryRun(t *testing.T) {
	// These commands describe their own changes, or a single command undoes them.
	exempt := []string{"token", "snapshot save", "password", "page", "monitoring", "demo", "run", "harden revert", "doctor"}
	var walk func(path string, c *cli.Command)
	walk = func(path string, c *cli.Command) {
		mutates, hasDryRun := false, false
		for _, f := range c.Flags {
			mutates = mutates || f == cli.Flag(yesFlag) || f == cli.Flag(timeoutFlag) || f == cli.Flag(shortTimeoutFlag)
			hasDryRun = hasDryRun || f == cli.Flag(dryRunFlag)
		}
		if mutates && !hasDryRun && !slices.ContainsFunc(exempt, func(w string) bool { return strings.HasPrefix(path, w) }) {
			t.Errorf("pgha %s changes something, and has no --dry-run", path)
		}
		for _, sub := range c.Subcommands {
			walk(strings.TrimSpace(path+" "+sub.Name), sub)
		}
	}
	for _, c := range newApp().Commands {
		walk(c.Name, c)
	}
}

func TestHelp(t *testing.T) {
	// "config help" is omitted: once run, urfave/cli's help command is its own subcommand for the rest of the process. Fish
	// completion would then recurse forever, even in the next run of this test.
	for _, c := range [][2]string{
		{"completion fish", "complete -c pgha"},
		{"", "pgha join --witness TOKEN"},
		{"token", "create a token for a new node"},
		{"--help", "COMMANDS:\n   Daily use:\n     status "},
		{"init --help", "--no-service"},
		{"psql --help", "--node NAME"},
		{"version", "pgha " + api.Version},
		{"version --json", `"version": "` + api.Version + `"`},
		{"completion bash", "complete -F _pgha pgha"},
		{"completion zsh", "#compdef pgha"},
	} {
		args, want := c[0], c[1]
		var code int
		out, stderr := captureOutput(t, "", func() { code = run(append([]string{"pgha"}, strings.Fields(args)...)) })
		if code != 0 || stderr != "" || !strings.Contains(out, want) {
			t.Errorf("pgha %s: exit status %d, %q, prints %q", args, code, stderr, out)
		}
	}
}

// TestCompletion checks the candidates that pgha returns to the completion scripts.
func TestCompletion(t *testing.T) {
	defer func(args []string) { os.Args = args }(os.Args)
	for args, want := range map[string][]string{
		"": {"status", "watch", "top", "doctor", "psql", "logs", "events", "backup", "switchover", "db", "user", "import", "config",
			"init", "join", "up", "token", "member", "leave", "reset", "maintenance", "restart", "reload",
			"reboot", "updates", "upgrade", "collation", "pause", "resume",
			"notify", "page", "admin-password", "monitoring", "scrape-token", "report", "restore", "operation",
			"failover", "drill", "reinit",
			"recover", "site", "snapshot", "firewall", "cert", "rotate", "harden", "help", "h", "demo", "run", "completion", "version"},
		"config":     {"show", "get", "set", "unset", "edit", "export", "apply", "diff", "history", "rollback", "help", "h"},
		"token":      {"create", "generate", "list", "revoke", "help", "h"},
		"member":     {"list", "remove", "replace", "help", "h"},
		"logs":       logs.Components,
		"completion": {"bash", "zsh", "fish"},
		"version --": {"--json", "--help"},
	} {
		words := append(append([]string{"pgha"}, strings.Fields(args)...), "--generate-bash-completion")
		os.Args = words // urfave/cli also reads os.Args
		out, _ := captureOutput(t, "", func() { run(words) })
		if diff := cmp.Diff(want, strings.Fields(out)); diff != "" {
			t.Errorf("pgha %s (-want +got):\n%s", args, diff)
		}
	}
}

func TestExitError(t *testing.T) {
	if got := withUnknownExitStatus(nil); got != nil {
		t.Errorf("no error became %v", got)
	}
	silentExit := exitError{code: 2}
	if got := withUnknownExitStatus(silentExit); !errors.Is(got, silentExit) {
		t.Errorf("%v became %v", silentExit, got)
	}
	cause := errors.New("broken")
	var exit exitError
	if got := withUnknownExitStatus(cause); !errors.As(got, &exit) || exit.code != 3 || !errors.Is(got, cause) || got.Error() != "broken" {
		t.Errorf("%v became %#v", cause, got)
	}
	if silentExit.Error() != "exit status 2" {
		t.Errorf("message %q", silentExit.Error())
	}
}

func TestConfirm(t *testing.T) {
	if err := confirm(t.Context(), true, "?"); err != nil {
		t.Errorf("--yes: %v", err)
	}
	var err error
	_, stderr := captureOutput(t, "yes\n", func() { err = confirm(t.Context(), false, "Really?") })
	if !errors.Is(err, errDeclined) || !strings.Contains(err.Error(), "--yes") {
		t.Errorf("without a terminal: %v", err)
	}
	if stderr != "" {
		t.Errorf("nobody is there, but was asked %q", stderr)
	}
}

func TestCutNodeFlag(t *testing.T) {
	for _, tc := range []struct {
		in, name, rest string
		wantErr        bool
	}{
		{"", "", "", false},
		{"-c x", "", "-c x", false},
		{"--node n2", "n2", "", false},
		{"--node n2 -c x", "n2", "-c x", false},
		{"--node=n2 -c x", "n2", "-c x", false},
		{"-c x --node n2", "", "-c x --node n2", false}, // left for psql to reject
		{"--node", "", "", true},
		{"--node=", "", "", true},
	} {
		t.Run(tc.in, func(t *testing.T) {
			name, rest, err := cutNodeFlag(strings.Fields(tc.in))
			if name != tc.name || strings.Join(rest, " ") != tc.rest || (err != nil) != tc.wantErr {
				t.Errorf("psqlNode = %q, %q, %v", name, rest, err)
			}
		})
	}
	if _, _, err := cutNodeFlag([]string{"--node", ""}); err == nil {
		t.Error("an empty name was taken for the primary's")
	}
}

func TestProgress(t *testing.T) {
	_, stderr := captureOutput(t, "", func() {
		p := newProgress()
		for _, s := range []string{"one", "one", "", "two\nlines", "one"} {
			p.printf("%s", s)
		}
	})
	var got []string
	for line := range strings.Lines(stderr) {
		got = append(got, strings.Fields(line)[1])
	}
	if diff := cmp.Diff([]string{"one", "two", "one"}, got); diff != "" {
		t.Error(diff)
	}
}

func TestPrintJSON(t *testing.T) {
	var b bytes.Buffer
	if err := printJSON(&b, map[string]int{"a": 1}); err != nil || b.String() != "{\n  \"a\": 1\n}\n" {
		t.Errorf("%q, %v", b.String(), err)
	}
	if err := printJSON(&b, func() {}); err == nil {
		t.Error("a function was printed")
	}
}

func TestTruncateTokenHidesSecret(t *testing.T) {
	token := "pgha1_" + strings.Repeat("x", 200)
	if got := truncateToken(token); got != token[:12] || truncateToken("short") != "short" {
		t.Errorf("cut is %q", got)
	}
}

func TestLocalRoute(t *testing.T) {
	if a, err := host.SourceAddress("127.0.0.1:8432"); err != nil || fmt.Sprint(a) != "127.0.0.1" {
		t.Errorf("route to loopback is from %v, %v", a, err)
	}
	if _, err := host.SourceAddress("nowhere"); err == nil {
		t.Error("a route to nowhere")
	}
}
