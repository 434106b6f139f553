package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/systemd"
)

func resetCommand() *cli.Command {
	return &cli.Command{
		Name: "reset", Category: "cluster",
		Usage: "take this host out of its cluster; its data is moved aside, not deleted",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "force", Usage: "reset this host even if the other nodes do not answer, or would lose their majority"},
			yesFlag, jsonFlag, dryRunFlag,
		},
		Action: runReset,
	}
}

func runReset(c *cli.Context) error {
	paths, state, err := hostToReset(c, c.Bool("force"))
	if err != nil {
		return err
	}
	aside := paths.Aside(time.Now())
	if isDryRun(c) {
		return tellPlan(c, api.Plan{Title: "Make this host no node any more", Steps: strings.Split(strings.TrimSpace(resetText(paths, state, aside)), "\n")})
	}
	if err := confirm(c.Bool("yes"), resetText(paths, state, aside)+"Go on?"); err != nil {
		return err
	}
	p := newProgress()
	switch {
	case state.Phase != config.PhaseReady:
	case state.Removed != nil:
		p.say("%s", state.Removed.Text(state.ClusterName))
	default:
		p.say("leaving the cluster")
		_, err := perform(c, p, api.OpLeave, api.LeaveRequest{AllowEven: true, Last: true})
		if err != nil && !c.Bool("force") {
			return fmt.Errorf("%w\nWith --force this host is reset all the same; the others then go on counting it as a member that is down", err)
		}
		if err != nil {
			p.say("the cluster was not told: %v", err)
		}
	}
	return resetHost(c, p, paths, state, aside)
}

func leaveCommand() *cli.Command {
	return &cli.Command{
		Name: "leave", Category: "cluster",
		Usage: "take this host out of its cluster in order: switchover, leave, reset; its data is moved aside, not deleted",
		Description: "A host that cannot leave because its cluster is gone, or has forgotten it, is for pgha reset. A node that does not\n" +
			"answer is taken out on another one: pgha member remove, or pgha member replace.",
		Flags:  append([]cli.Flag{allowEvenFlag}, operationFlags...),
		Action: runLeave,
	}
}

func runLeave(c *cli.Context) error {
	paths, state, err := hostToReset(c, false)
	if err != nil {
		return err
	}
	switch {
	case state.Phase != config.PhaseReady:
		return errors.New("this host has not finished becoming a node: pgha reset cleans up")
	case state.Removed != nil:
		return fmt.Errorf("%s: %s", state.Removed.Text(state.ClusterName), config.RemovalToDo)
	}
	aside := paths.Aside(time.Now())
	if err := confirm(agreed(c), resetText(paths, state, aside)+"Go on?"); err != nil {
		return err
	}
	p := newProgress()
	if _, err := perform(c, p, api.OpLeave, api.LeaveRequest{AllowEven: c.Bool("allow-even")}); err != nil {
		return err
	}
	return resetHost(c, p, paths, state, aside)
}

// hostToReset reads which node this host is.
func hostToReset(c *cli.Context, force bool) (config.Paths, config.State, error) {
	paths := config.DefaultPaths()
	if err := noArgs(c); err != nil {
		return paths, config.State{}, err
	}
	if err := host.CheckRoot(); err != nil {
		return paths, config.State{}, err
	}
	state, err := config.LoadState(paths)
	if errors.Is(err, config.ErrNoNode) {
		return paths, state, fmt.Errorf("this host is not a node: there is nothing to %s", c.Command.Name)
	}
	if err != nil && !force {
		return paths, state, fmt.Errorf("%w (pgha reset --force goes on without it)", err)
	}
	return paths, state, nil
}

func resetText(paths config.Paths, state config.State, aside string) string {
	what := fmt.Sprintf("This takes the %s node %q out of cluster %q (%s): it stops PostgreSQL, HAProxy and etcd here,\n"+
		"moves what is in %s to %s, and puts the firewall and the distribution's services back.\n", state.Role, state.Node, state.ClusterName, state.ClusterID, paths.Lib, aside)
	if state.Adopted != "" && !state.Restored { // else it is below Lib
		what += fmt.Sprintf("The adopted data directory %s stays where it is.\n", state.Adopted)
		if outlived(paths, state) {
			what += staysOff
		}
	}
	if _, err := os.Stat(paths.BackupConf()); err == nil {
		what += fmt.Sprintf("The cluster's backups stay in their store. Only who has %s can read them.\n", filepath.Join(aside, filepath.Base(paths.Backup()), filepath.Base(paths.BackupConf())))
	}
	return what
}

// staysOff is told before a reset and after it.
const staysOff = "The distribution's PostgreSQL, whose data that was, stays off: the cluster goes on elsewhere, and clients must not find the old data.\n" +
	"To start it on purpose: systemctl unmask postgresql.service postgresql@.service && systemctl enable --now postgresql.service\n"

// outlived says whether the adopted database of this host goes on on others.
func outlived(paths config.Paths, state config.State) bool {
	if state.Adopted == "" || state.Restored {
		return false
	}
	members, err := config.LastMembers(paths)
	return err != nil || state.Removed != nil || slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Role == cluster.RoleData && m.Name != state.Node })
}

// resetHost makes a host that has left no node any more.
func resetHost(c *cli.Context, p *progress, paths config.Paths, state config.State, aside string) error {
	steps, off := install.ResetSteps(paths, aside), outlived(paths, state)
	if systemd.Available() {
		steps = append([]install.Step{{Name: "stop and remove pgha's units", Run: func(ctx context.Context) error {
			return errors.Join(systemd.Uninstall(ctx), systemd.UninstallFirewall(ctx))
		}}}, steps...)
		// They need the ports that what is stopped holds, and the record of them
		// is moved aside in the last step.
		steps = slices.Insert(steps, len(steps)-1, install.Step{
			Name: "put the distribution's services back", Run: func(ctx context.Context) error {
				var leave []string
				if off {
					leave = systemd.PostgresUnits()
				}
				return errors.Join(systemd.Restore(ctx, paths.Units(), leave...), host.RemoveDropIn(), host.RemoveSources())
			}})
	}
	// Every step is tried, whatever the others do: half a reset is worst.
	var errs []error
	for _, s := range steps {
		p.say("%s", s.Name)
		if err := s.Run(context.WithoutCancel(c.Context)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", s.Name, err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w\nRun pgha reset again when that is fixed", err)
	}
	if c.Bool("json") {
		return printJSON(os.Stdout, map[string]string{"node": state.Node, "cluster": state.ClusterName, "moved_to": aside})
	}
	fmt.Printf("This host is no node any more. Its old data is in %s; remove it when you are sure.\n", strings.Join(install.MovedTo(aside), " and "))
	if off {
		fmt.Print(staysOff)
	}
	return nil
}
