package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

var nodeFlag = &cli.StringFlag{Name: "node", Usage: "apply to this node only"}

func configCommand() *cli.Command {
	restart := &cli.BoolFlag{Name: "restart", Usage: "do a rolling restart of PostgreSQL if a change requires one"}
	changeFlags := append([]cli.Flag{nodeFlag, restart}, operationFlags...)
	return &cli.Command{
		Name: "config", Usage: "show and change the settings of the cluster and of PostgreSQL",
		Subcommands: []*cli.Command{
			{Name: "show", Usage: "list the settings, and where each comes from", Flags: []cli.Flag{
				&cli.BoolFlag{Name: "all", Usage: "include PostgreSQL parameters that are at their default"}, nodeFlag, jsonFlag,
			}, Action: showConfig},
			{Name: "get", Usage: "print one setting's value", ArgsUsage: "KEY", Flags: []cli.Flag{nodeFlag}, Action: getConfig},
			{Name: "set", Usage: "change settings on all nodes, online",
				ArgsUsage: "KEY=VALUE...", Flags: changeFlags, Action: setConfig,
				UsageText: "pgha config set postgresql.work_mem=64MB clients+=10.9.0.0/16\n" +
					"pgha config set --restart postgresql.max_connections=300",
				Description: "KEY is a setting listed by pgha config show; postgresql.NAME is a PostgreSQL parameter.\n" +
					"Lists also accept KEY+=VALUE and KEY-=VALUE. Several changes are applied together."},
			{Name: "unset", Usage: "reset a setting to its default", ArgsUsage: "KEY...", Flags: changeFlags, Action: unsetConfig},
			{Name: "edit", Usage: "change all settings in an editor",
				Flags: append([]cli.Flag{restart}, operationFlags...), Action: editConfig},
			{Name: "export", Usage: "print all settings as a file for config apply", Action: exportConfig},
			{Name: "apply", Usage: "apply the settings in a file; all other settings are reset to their defaults", ArgsUsage: "FILE",
				Flags: append([]cli.Flag{restart}, operationFlags...), Action: applyConfig},
			{Name: "diff", Usage: "compare the current settings with those before a change (default: the last)",
				ArgsUsage: "[CHANGE]", Flags: []cli.Flag{jsonFlag}, Action: diffConfig},
			{Name: "history", Usage: "list the changes with their time and author", Flags: []cli.Flag{
				&cli.IntFlag{Name: "n", Value: 20, Usage: "number of recent changes to show; 0 for all"}, jsonFlag,
			}, Action: showConfigHistory},
			{Name: "rollback", Usage: "roll back to the settings before a change", ArgsUsage: "CHANGE",
				Flags: append([]cli.Flag{restart}, operationFlags...), Action: rollbackConfig},
		},
	}
}

func showConfig(c *cli.Context) error {
	v, err := localClient().Settings(c.Context)
	if err != nil {
		return err
	}
	if err := checkDataNode(v, c.String("node")); err != nil {
		return err
	}
	v.Values = slices.DeleteFunc(v.Values, func(x config.Value) bool {
		return x.Quiet && !c.Bool("all") || c.String("node") != "" && x.Node != "" && x.Node != c.String("node")
	})
	if c.Bool("json") {
		return outputJSON(c, v)
	}
	if err := printConfig(c.App.Writer, v); err != nil {
		return err
	}
	if len(v.Silent) > 0 {
		fmt.Fprintf(os.Stderr, "%s did not answer.\n", strings.Join(v.Silent, " and "))
	}
	return nil
}

// checkDataNode returns an error unless name is a data node or "", which means all nodes.
func checkDataNode(v api.SettingsView, name string) error {
	if name == "" || slices.Contains(v.Nodes, name) {
		return nil
	}
	return fmt.Errorf("there is no data node %q: use one of %s", name, strings.Join(v.Nodes, ", "))
}

// maxValueWidth keeps one value from widening all rows. Longer values follow the table.
const maxValueWidth = 48

func printConfig(w io.Writer, v api.SettingsView) error {
	var long []string
	t := newTable(w)
	fmt.Fprintln(t, "KEY\tNODE\tVALUE\tSOURCE\tPENDING RESTART")
	for _, x := range v.Values {
		restart := "-"
		if len(x.Restart) > 0 {
			restart = "on " + strings.Join(x.Restart, ", ")
		}
		value := cmp.Or(x.Value, "-")
		if len(value) > maxValueWidth {
			long = append(long, fmt.Sprintf("\n%s (%s): %s\n", x.Key, cmp.Or(x.Node, "all"), value))
			value = "(see below)"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", x.Key, cmp.Or(x.Node, "all"), value, x.Where, restart)
	}
	fmt.Fprint(t, strings.Join(long, ""))
	return t.Flush()
}

func getConfig(c *cli.Context) error {
	if c.NArg() != 1 {
		return errors.New("config get needs one KEY: see pgha config show --all")
	}
	v, err := localClient().Settings(c.Context)
	if err != nil {
		return err
	}
	if err := checkDataNode(v, c.String("node")); err != nil {
		return err
	}
	found := false
	for _, x := range v.Values {
		if !strings.EqualFold(x.Key, c.Args().First()) || c.String("node") != "" && x.Node != "" && x.Node != c.String("node") {
			continue
		}
		found = true
		if x.Node != "" && c.String("node") == "" {
			fmt.Fprintf(c.App.Writer, "%s: %s\n", x.Node, x.Value)
			continue
		}
		fmt.Fprintln(c.App.Writer, x.Value)
	}
	if !found {
		return fmt.Errorf("there is no setting %q: see pgha config show --all", c.Args().First())
	}
	return nil
}

func setConfig(c *cli.Context) error {
	req := api.SettingsRequest{Node: c.String("node")}
	for _, arg := range c.Args().Slice() {
		key, value, ok := strings.Cut(arg, "=")
		if !ok || key == "" {
			return fmt.Errorf("config set takes KEY=VALUE, such as profile=steady or postgresql.work_mem=64MB, but was given %q: "+
				"see pgha config show", arg)
		}
		change := config.Change{Key: key, Value: value}
		if k, ok := strings.CutSuffix(key, "+"); ok {
			change.Key, change.Op = k, config.ChangeAdd
		} else if k, ok := strings.CutSuffix(key, "-"); ok {
			change.Key, change.Op = k, config.ChangeRemove
		}
		req.Changes = append(req.Changes, change)
	}
	if len(req.Changes) == 0 {
		return errors.New("config set needs a KEY=VALUE, such as profile=steady: see pgha config show")
	}
	return confirmAndChangeConfig(c, req)
}

func unsetConfig(c *cli.Context) error {
	req := api.SettingsRequest{Node: c.String("node")}
	for _, key := range c.Args().Slice() {
		if strings.Contains(key, "=") {
			return fmt.Errorf("config unset takes a KEY without a value, but was given %q", key)
		}
		req.Changes = append(req.Changes, config.Change{Key: key, Op: config.ChangeUnset})
	}
	if len(req.Changes) == 0 {
		return errors.New("config unset needs a KEY: see pgha config show")
	}
	return confirmAndChangeConfig(c, req)
}

// confirmAndChangeConfig is like changeConfig, but prompts before changes that may disrupt applications.
func confirmAndChangeConfig(c *cli.Context, req api.SettingsRequest) error {
	if c.Bool("yes") || c.Bool("dry-run") {
		return changeConfig(c, req)
	}
	p, err := localClient().PlanSettings(c.Context, req)
	if err != nil {
		return err
	}
	// A script that turns the pooler on or its reset off needs no --yes. The operation prints the notes before it stores the change.
	askAboutPooler := isTerminal(os.Stdin) &&
		slices.ContainsFunc(p.Diff, func(d config.Diff) bool {
			return d.Key == "pooler" && d.New == "transaction" || d.Key == "pool_reset" && d.New == "off"
		})
	if len(impactWarnings(p, c.Bool("restart"))) == 0 && !askAboutPooler {
		return changeConfig(c, req)
	}
	printPlanWithImpact(os.Stderr, p, c.Bool("restart"))
	if err := confirm(c.Context, false, "Make these changes?"); err != nil {
		return err
	}
	req.Rev = p.Rev
	return changeConfig(c, req)
}

// printPlanWithImpact prints a plan and its impactWarnings, ahead of a confirmation prompt.
func printPlanWithImpact(w io.Writer, p api.SettingsPlan, restart bool) {
	printSettingsPlan(w, p)
	if len(p.Diff) == 0 {
		return
	}
	for _, warning := range impactWarnings(p, restart) {
		say(w, "%s", warning)
	}
}

// impactWarnings describes the effects of a plan that applications may notice.
func impactWarnings(p api.SettingsPlan, restart bool) []string {
	var out []string
	for _, d := range p.Diff {
		switch {
		case d.Key == "clients":
			if removed := removedNetworks(d.Old, d.New); len(removed) > 0 {
				out = append(out, fmt.Sprintf("Clients from %s cannot connect any more and are disconnected, "+
					"unless another listed network includes them.",
					strings.Join(removed, " and ")))
			}
		case d.Key == "async" && d.New == "on":
			out = append(out, "Commits do not wait for a replica any more: a failover may lose the last ones.")
		case d.Key == "strict" && d.New == "on":
			out = append(out, "All writes wait while no replica is in sync. With two data nodes, that is whenever one of them is down.")
		case d.Key == "strict":
			out = append(out, "While no replica is in sync, commits are acknowledged on the primary alone and are lost if its disk is lost.")
		case d.Key == "md5" && d.New == "off":
			out = append(out, "Roles whose password is still stored as MD5 cannot log in any more. To list them: pgha doctor")
		case d.Key == "md5":
			out = append(out, "MD5 passwords are accepted: anyone who reads a stored hash can log in with it.")
		case d.Key == "audit" && d.New == "on":
			out = append(out, "PostgreSQL's log gets the text of all DDL, including a password in CREATE ROLE or ALTER ROLE. "+
				"pgha's own log_line_prefix applies.")
		case d.Key == "hba":
			out = append(out, "The pg_hba.conf rules change, which may lock out clients.")
		}
	}
	if restart && len(p.Smaller) > 0 {
		out = append(out, "PostgreSQL restarts where needed, the primary in place: its sessions are terminated, "+
			"and writes stop until it is back.")
	} else if restart && len(p.Diff) > 0 {
		out = append(out, "PostgreSQL restarts wherever that is needed, one node after the other, and the primary switches over.")
	}
	return out
}

// removedNetworks returns the client networks in old that next does not cover.
func removedNetworks(old, next string) []string {
	networks := func(list string) (out []netip.Prefix) {
		for text := range strings.SplitSeq(list, ",") {
			if p, err := netip.ParsePrefix(strings.TrimSpace(text)); err == nil {
				out = append(out, p)
			}
		}
		return out
	}
	var removed []string
	for _, network := range networks(old) {
		if !slices.ContainsFunc(networks(next),
			func(p netip.Prefix) bool { return p.Bits() <= network.Bits() && p.Contains(network.Addr()) }) {
			removed = append(removed, network.String())
		}
	}
	return removed
}

// changeConfig applies req, or prints its plan in a dry run.
func changeConfig(c *cli.Context, req api.SettingsRequest) error {
	if c.Bool("dry-run") {
		p, err := localClient().PlanSettings(c.Context, req)
		if err != nil {
			return err
		}
		if c.Bool("json") {
			return outputJSON(c, p)
		}
		printSettingsPlan(c.App.Writer, p)
		fmt.Fprintln(c.App.Writer, dryRunNotice)
		return nil
	}
	if c.Bool("restart") {
		outliveTerminal() // this process requests the restart
	}
	progress := newProgress()
	r, raw, err := perform(c, progress, api.OpConfig, req)
	if err != nil {
		return err
	}
	document := map[string]any{"result": raw}
	if c.Bool("restart") && len(r.Pending) > 0 {
		_, document["restart"], err = perform(c, progress, api.OpRestart, api.RestartRequest{Rolling: true, Pending: true})
		if err != nil {
			return fmt.Errorf("change %d was applied, but the restart of PostgreSQL failed: %w", r.Change, err)
		}
		r.Pending = nil
	}
	if !c.Bool("json") {
		printSettingsResult(c.App.Writer, r)
	}
	return printOutcomeDocument(c, "config", document)
}

func printSettingsPlan(w io.Writer, p api.SettingsPlan) {
	if len(p.Diff) == 0 {
		fmt.Fprintln(w, "The settings already have these values.")
		return
	}
	for _, d := range p.Diff {
		fmt.Fprintln(w, "  "+d.String())
	}
	for _, text := range p.Warnings {
		say(w, "  note: %s", text)
	}
	if len(p.On) > 0 {
		say(w, "  %s needs a restart of PostgreSQL on %s", strings.Join(p.Restart, ", "), strings.Join(p.On, ", "))
	}
}

// printSettingsResult prints the outcome of a change and the remaining steps.
func printSettingsResult(w io.Writer, r api.SettingsResult) {
	if r.Change == 0 {
		say(w, "The settings already have these values: nothing was changed.")
		return
	}
	say(w, "Change %d, applied on %s:", r.Change, strings.Join(r.Taken, " and "))
	for _, d := range r.Diff {
		fmt.Fprintln(w, "  "+d.String())
	}
	if len(r.Silent) > 0 {
		say(w, "%s did not answer and will apply the change when reachable.", strings.Join(r.Silent, " and "))
	}
	if len(r.Pending) > 0 {
		say(w, "%s takes effect when PostgreSQL has been restarted on %s: pgha restart --rolling --pending",
			strings.Join(r.Restart, ", "), strings.Join(r.Pending, " and "))
	}
	say(w, "To undo: pgha config rollback %d", r.Change)
}

func rollbackConfig(c *cli.Context) error {
	id, err := strconv.ParseInt(c.Args().First(), 10, 64)
	if c.NArg() != 1 || err != nil || id < 1 {
		return errors.New("config rollback needs the number of one change: see pgha config history")
	}
	req := api.SettingsRequest{Rollback: id}
	if c.Bool("dry-run") {
		return changeConfig(c, req)
	}
	p, err := localClient().PlanSettings(c.Context, req)
	if err != nil {
		return err
	}
	printPlanWithImpact(os.Stderr, p, c.Bool("restart"))
	if len(p.Diff) == 0 {
		return outputResult(c, p, "") // --json always prints a document
	}
	if err := confirm(c.Context, c.Bool("yes"), fmt.Sprintf("Roll back to the settings before change %d?", id)); err != nil {
		return err
	}
	req.Rev = p.Rev
	return changeConfig(c, req)
}

func diffConfig(c *cli.Context) error {
	h, err := localClient().SettingsHistory(c.Context)
	if err != nil {
		return err
	}
	if c.NArg() > 1 {
		return errors.New("config diff takes the number of one change: see pgha config history")
	}
	if len(h.Changes) == 0 {
		return errors.New("no setting was changed yet")
	}
	from := h.Changes[len(h.Changes)-1]
	if c.NArg() == 1 {
		i := slices.IndexFunc(h.Changes, func(x cluster.SettingsChange) bool { return strconv.FormatInt(x.ID, 10) == c.Args().First() })
		if i < 0 {
			return fmt.Errorf("there is no change %q: changes %d to %d are kept", c.Args().First(), h.Changes[0].ID, from.ID)
		}
		from = h.Changes[i]
	}
	diff := config.Compare(from.Before, h.Now)
	if c.Bool("json") {
		return outputJSON(c, map[string]any{"since": from.ID, "diff": diff})
	}
	if len(diff) == 0 {
		fmt.Fprintf(c.App.Writer, "The settings are as before change %d.\n", from.ID)
	}
	for _, d := range diff {
		fmt.Fprintln(c.App.Writer, d.String())
	}
	return nil
}

func showConfigHistory(c *cli.Context) error {
	h, err := localClient().SettingsHistory(c.Context)
	if err != nil {
		return err
	}
	slices.Reverse(h.Changes)
	if n := c.Int("n"); n > 0 {
		h.Changes = h.Changes[:min(n, len(h.Changes))]
	}
	if c.Bool("json") {
		return outputJSON(c, h.Changes)
	}
	t := newTable(c.App.Writer)
	fmt.Fprintln(t, "CHANGE\tWHEN\tWHO\tWHAT")
	for _, x := range h.Changes {
		for i, description := range x.What {
			if i == 0 {
				fmt.Fprintf(t, "%d\t%s\t%s\t%s\n", x.ID, x.At.Format(time.DateTime)+" UTC", x.Actor, description)
			} else {
				fmt.Fprintf(t, "\t\t\t%s\n", description)
			}
		}
	}
	return t.Flush()
}
