package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/daemon/hostfirewall"
	"pgha/internal/host/ufw"
	"pgha/internal/model/config"
)

// ruleList is a repeatable flag that, unlike cli.StringSlice, does not split values at commas.
type ruleList []string

// Set adds a value.
func (l *ruleList) Set(s string) error {
	*l = append(*l, s)
	return nil
}

// String formats the values for the help text.
func (l *ruleList) String() string { return strings.Join(*l, "; ") }

func ruleFlagValues(c *cli.Context, name string) []string {
	if l, ok := c.Generic(name).(*ruleList); ok {
		return *l
	}
	return nil
}

func firewallCommand() *cli.Command {
	nodeOnly := &cli.StringFlag{Name: "node", Usage: "apply to this `NODE` only; default: all nodes"}
	confirmWithin := &cli.DurationFlag{Name: "confirm-within", Value: api.ConfirmWithin,
		Usage: "roll back the change unless it is confirmed within this time"}
	force := &cli.BoolFlag{Name: "force", Usage: "apply even if the change blocks your SSH session, or a node cannot test it"}
	changeFlags := []cli.Flag{
		&cli.StringFlag{Name: "mode", Usage: "`MODE` ports: protect pgha's ports; host: also block all other ports; off"},
		&cli.StringSliceFlag{Name: "managers", Usage: "`NETWORK`s allowed to use SSH in host mode, or any"},
		&cli.GenericFlag{Name: "allow", Value: &ruleList{},
			Usage: "add an allow `RULE`, such as \"tcp/9100 from 10.0.0.0/8 # node exporter\" (repeatable)"},
		&cli.GenericFlag{Name: "deny", Value: &ruleList{}, Usage: "add a deny `RULE`, written as for --allow; " +
			"deny rules take precedence"},
		&cli.GenericFlag{Name: "remove", Value: &ruleList{}, Usage: "remove a custom `RULE`, as printed by pgha firewall show"},
		&cli.StringFlag{Name: "log", Usage: "on or off: dropped packets go to the kernel's log, a few a second"},
		nodeOnly,
	}
	ruleCommand := func(name, usage string) *cli.Command {
		return &cli.Command{
			Name: name, ArgsUsage: "RULE", Usage: usage,
			Description: "RULE is a protocol and a port or a range of ports, from everywhere or from networks, with a comment:\n" +
				"   pgha firewall " + name + " \"tcp/9100 from 10.0.0.0/8, 2001:db8::/32 # node exporter\"",
			Flags: append([]cli.Flag{&cli.BoolFlag{Name: "remove", Usage: "remove the rule"}, nodeOnly, confirmWithin, force},
				operationFlags...),
			Action: func(c *cli.Context) error {
				text := strings.Join(c.Args().Slice(), " ")
				if text == "" {
					return fmt.Errorf("firewall %s needs a RULE, such as tcp/9100 from 10.0.0.0/8", name)
				}
				var req api.FirewallRequest
				switch {
				case c.Bool("remove"):
					req.Remove = []string{name + " " + strings.TrimPrefix(text, name+" ")}
				case name == "allow":
					req.Allow = []string{text}
				default:
					req.Deny = []string{text}
				}
				return changeFirewall(c, req)
			},
		}
	}
	return &cli.Command{
		Name: "firewall", Usage: "show and change the firewall rules",
		Subcommands: []*cli.Command{
			{
				Name: "show", Usage: "show the rules, dropped packets and other firewalls on the hosts",
				Flags: []cli.Flag{&cli.StringFlag{Name: "node", Usage: "show only this `NODE`"},
					&cli.BoolFlag{Name: "nft", Usage: "include the nftables ruleset"}, jsonFlag},
				Action: showFirewall,
			},
			{
				Name: "plan", Usage: "preview a change on each node",
				Flags: append([]cli.Flag{force, jsonFlag}, changeFlags...), Action: planFirewall,
			},
			{
				Name: "apply", Usage: "change the firewall; a change that could lock you out is rolled back unless confirmed",
				Description: "Each node automatically rolls back an unconfirmed change, " +
					"even if its daemon is killed or the host reboots.\n" +
					"Open connections are not affected, so log in again to test your access, and confirm from the new session.",
				Flags: append(append([]cli.Flag{confirmWithin, force}, changeFlags...), operationFlags...), Action: applyFirewall,
			},
			{
				Name: "confirm", Usage: "keep the change on trial; run this from a new SSH session",
				Flags: append([]cli.Flag{&cli.BoolFlag{Name: "force",
					Usage: "confirm even from the SSH session that applied the change, or while a node does not answer"}},
					operationFlags...),
				Action: func(c *cli.Context) error {
					return endFirewallTrial(c, api.OpFirewallConfirm,
						api.FirewallEnd{Session: host.SSHConnection(), Force: c.Bool("force")})
				},
			},
			{
				Name: "cancel", Usage: "roll back the change on trial", Flags: operationFlags,
				Action: func(c *cli.Context) error { return endFirewallTrial(c, api.OpFirewallCancel, api.FirewallEnd{}) },
			},
			ruleCommand("allow", "add an allow rule on every node"),
			ruleCommand("deny", "add a deny rule on every node"),
			ufwFirewallCommand(), bootFirewallCommand(), guardFirewallCommand(),
		},
	}
}

// bootFirewallCommand returns the hidden command that the boot unit runs.
func bootFirewallCommand() *cli.Command {
	return &cli.Command{
		Name: "boot", Hidden: true, Usage: "block this node's ports until pgha is up",
		Action: func(c *cli.Context) error {
			log := slog.New(slog.NewTextHandler(os.Stderr, nil))
			return hostfirewall.ApplyBootPolicy(c.Context, config.DefaultPaths(), log)
		},
	}
}

// guardFirewallCommand returns the hidden command that the daemon starts to revert an unconfirmed change.
func guardFirewallCommand() *cli.Command {
	return &cli.Command{
		Name: "guard", Hidden: true, ArgsUsage: "ID", Usage: "roll back an unconfirmed change if the daemon does not",
		Action: func(c *cli.Context) error {
			log := slog.New(slog.NewTextHandler(os.Stderr, nil))
			hostfirewall.RunGuard(c.Context, config.DefaultPaths(), c.Args().First(), log)
			return nil
		},
	}
}

// firewallRequest reads the flags of plan and apply.
func firewallRequest(c *cli.Context) (api.FirewallRequest, error) {
	req := api.FirewallRequest{
		Mode: c.String("mode"), Log: c.String("log"), Allow: ruleFlagValues(c, "allow"),
		Deny: ruleFlagValues(c, "deny"), Remove: ruleFlagValues(c, "remove"),
	}
	if c.IsSet("managers") {
		req.Managers = c.StringSlice("managers")
		if len(req.Managers) == 1 && req.Managers[0] == "any" {
			req.Managers = []string{}
		}
	}
	if req.Mode == "" && req.Log == "" && req.Managers == nil && len(req.Allow)+len(req.Deny)+len(req.Remove) == 0 {
		return req, fmt.Errorf("firewall %s needs a change: --mode, --managers, --allow, --deny, --remove or --log", c.Command.Name)
	}
	return withFirewallFlags(c, req), nil
}

func withFirewallFlags(c *cli.Context, req api.FirewallRequest) api.FirewallRequest {
	req.Node, req.Force = c.String("node"), c.Bool("force")
	req.Session, req.Within = host.SSHConnection(), c.Duration("confirm-within")
	return req
}

func applyFirewall(c *cli.Context) error {
	req, err := firewallRequest(c)
	if err != nil {
		return err
	}
	return changeFirewall(c, req)
}

// changeFirewall applies a change, prompting first if stdin is a terminal.
func changeFirewall(c *cli.Context, req api.FirewallRequest) error {
	req = withFirewallFlags(c, req)
	if req.Within <= 0 {
		return errors.New("--confirm-within must be above 0, such as 60s")
	}
	p, err := localClient().PlanFirewall(c.Context, req)
	if err != nil {
		return err
	}
	if len(p.Diff) > 0 && !canSkipPrompt(c) && isTerminal(os.Stdin) {
		printFirewallPlan(os.Stderr, p, req.Within, isVerbose(c))
		if err := confirm(c.Context, false, "Make this change?"); err != nil {
			return err
		}
	}
	r, raw, err := perform(c, newProgress(), api.OpFirewall, req)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, map[string]any{"result": raw})
	}
	switch {
	case len(r.Diff) == 0:
		fmt.Fprintln(c.App.Writer, "The firewall already has these settings: nothing was changed.")
	case r.Try:
		fmt.Fprintf(c.App.Writer, "On trial until %s. Log in again, and keep the change with:\n  pgha firewall confirm\n"+
			"To roll back now:\n  pgha firewall cancel\n",
			r.Until.UTC().Format(time.TimeOnly+" UTC"))
	default:
		fmt.Fprintf(c.App.Writer, "Change %d is in force. To undo:\n  pgha config rollback %d\n", r.Change, r.Change)
	}
	return nil
}

func endFirewallTrial[Out any](c *cli.Context, op api.Op[api.FirewallEnd, Out], req api.FirewallEnd) error {
	_, raw, err := perform(c, newProgress(), op, req)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, map[string]any{"result": raw})
	}
	if string(op) == string(api.OpFirewallConfirm) {
		fmt.Fprintln(c.App.Writer, "Confirmed: the change stays.")
	} else {
		fmt.Fprintln(c.App.Writer, "Cancelled: the change is rolled back.")
	}
	return nil
}

func planFirewall(c *cli.Context) error {
	req, err := firewallRequest(c)
	if err != nil {
		return err
	}
	p, err := localClient().PlanFirewall(c.Context, req)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, p)
	}
	printFirewallPlan(c.App.Writer, p, api.ConfirmWithin, isVerbose(c))
	fmt.Fprintln(c.App.Writer, "Nothing was changed: this was a plan.")
	return nil
}

func printFirewallPlan(w io.Writer, p api.FirewallPlan, confirmTimeout time.Duration, verbose bool) {
	if len(p.Diff) == 0 {
		fmt.Fprintln(w, "The firewall already has these settings.")
		return
	}
	for _, d := range p.Diff {
		fmt.Fprintln(w, d.String())
	}
	for _, v := range p.Nodes {
		if len(v.Rules) == 0 && len(v.Notes) == 0 {
			if verbose {
				fmt.Fprintf(w, "%s:\n  nothing changes\n", v.Node)
			}
			continue
		}
		fmt.Fprintf(w, "%s:\n", v.Node)
		for _, note := range v.Notes {
			say(w, "  note: %s", note)
		}
		for _, line := range v.Rules {
			say(w, "  %s", line)
		}
	}
	if len(p.Silent) > 0 {
		fmt.Fprintf(w, "%s does not answer and will apply the change when reachable.\n", strings.Join(p.Silent, " and "))
	}
	if p.Try {
		say(w, "This change could lock users out: after %s, each node rolls it back unless it is confirmed.", confirmTimeout)
	}
}

func showFirewall(c *cli.Context) error {
	v, err := localClient().Firewall(c.Context)
	if err != nil {
		return err
	}
	if name := c.String("node"); name != "" {
		if v, err = nodeFirewallView(v, name); err != nil {
			return err
		}
	}
	if c.Bool("json") {
		return outputJSON(c, v)
	}
	for i, s := range v.Nodes {
		if i > 0 {
			fmt.Fprintln(c.App.Writer)
		}
		if err := printFirewall(c.App.Writer, s, c.Bool("nft")); err != nil {
			return err
		}
	}
	if len(v.Silent) > 0 {
		fmt.Fprintf(os.Stderr, "%s did not answer.\n", strings.Join(v.Silent, " and "))
	}
	return nil
}

// nodeFirewallView restricts v to the named node.
func nodeFirewallView(v api.FirewallView, name string) (api.FirewallView, error) {
	var names []string
	for _, s := range v.Nodes {
		if s.Node == name {
			return api.FirewallView{Nodes: []api.FirewallState{s}}, nil
		}
		names = append(names, s.Node)
	}
	if slices.Contains(v.Silent, name) {
		return v, fmt.Errorf("%s does not answer", name)
	}
	return v, fmt.Errorf("there is no node %q: the cluster has %s", name, strings.Join(append(names, v.Silent...), ", "))
}

func printFirewall(w io.Writer, s api.FirewallState, nft bool) error {
	fmt.Fprintf(w, "%s: mode %s", s.Node, s.Settings.Mode)
	if s.File == config.FirewallOff {
		fmt.Fprint(w, " (set in pgha.yml, which overrides the cluster's settings)")
	}
	fmt.Fprintln(w)
	if t := s.Trial; t != nil && t.Here {
		fmt.Fprintf(w, "  ON TRIAL for another %s, by %s: %s. To keep it: pgha firewall confirm\n",
			t.Left.Round(time.Second), t.Actor, strings.Join(t.What, "; "))
	} else if s.Returned != "" {
		fmt.Fprintf(w, "  %s\n", s.Returned)
	}
	for _, line := range s.Rules {
		say(w, "  %s", line)
	}
	if !s.InSync {
		fmt.Fprintln(w, "  NOT IN FORCE: the nftables table differs from these rules")
	} else if n := s.Written["drift"]; n > 0 {
		fmt.Fprintf(w, "  in force; restored %d times since pgha started, after changes by another process\n", n)
	} else {
		fmt.Fprintln(w, "  in force")
	}
	for _, o := range s.Others {
		fmt.Fprintf(w, "  other firewall: %s: %s\n", o.Name, o.What)
		if len(o.Blocks) > 0 {
			fmt.Fprintf(w, "    blocks ports that pgha opens: %v\n", o.Blocks)
		}
		if o.BlocksHeartbeat {
			fmt.Fprintln(w, "    blocks the heartbeats between the nodes (UDP on the API port)")
		}
		for line := range strings.Lines(o.Advice) {
			fmt.Fprintln(w, "    "+strings.TrimRight(line, "\n"))
		}
	}
	for _, p := range s.Problems {
		say(w, "  PROBLEM: %s", p)
	}
	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "  RULE\tPACKETS\tBYTES\t")
	for _, c := range s.Counters {
		fmt.Fprintf(t, "  %s\t%d\t%d\t\n", c.Rule, c.Packets, c.Bytes)
	}
	if len(s.Counters) > 0 {
		if err := t.Flush(); err != nil {
			return fmt.Errorf("print: %w", err)
		}
	}
	if nft {
		fmt.Fprint(w, s.Ruleset)
	}
	return nil
}

func ufwFirewallCommand() *cli.Command {
	return &cli.Command{
		Name: "ufw", Usage: "make this host's ufw accept the nodes and clients that pgha's firewall admits",
		Action: asRoot(func(c *cli.Context) error {
			if !ufw.Host.Installed() {
				return errors.New("ufw is not installed on this host: pgha firewall show lists each node's other firewalls")
			}
			if err := ufw.Host.AddRule(c.Context); err != nil {
				return err
			}
			say(c.App.Writer, "ufw accepts the packets that pgha's firewall admits to pgha's ports. Your deny rules still apply.")
			return nil
		}),
	}
}
