package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/ui/doctor"
	"pgha/systemd"
)

// fixStartTimeout limits the wait for a daemon that pgha doctor --fix has started.
const fixStartTimeout = time.Minute

// fixSettleTimeout limits the further wait until a repaired node has reached its cluster.
const fixSettleTimeout = 20 * time.Second

// fixInput is what a repair is planned from.
type fixInput struct {
	paths  config.Paths
	report doctor.Report // empty if the node's files are too damaged for the checks
	isDown bool          // the daemon does not run
}

// repair is one step of pgha doctor --fix.
type repair struct {
	plan  []string // one line for each change; none if there is nothing to do
	apply func(context.Context) error
}

// repairPlanners returns the steps of pgha doctor --fix in the order in which they run. A planner changes nothing, and must work while
// the daemon is down and the configuration is unreadable. All steps are planned before the first one runs.
func repairPlanners() []func(context.Context, fixInput) repair {
	return []func(context.Context, fixInput) repair{
		planFileRepair,
		planUnitRepair,
		planDaemonStart,
		planPostgresRepair,
		planSafeCommands,
	}
}

// fixHost shows one plan of all repairs, asks once, and applies them. It reports whether there was anything to do.
func fixHost(c *cli.Context, in fixInput) (fixed bool, err error) {
	var repairs []repair
	var plan []string
	for _, planner := range repairPlanners() {
		if r := planner(c.Context, in); len(r.plan) > 0 {
			repairs, plan = append(repairs, r), append(plan, r.plan...)
		}
	}
	if len(repairs) == 0 {
		fmt.Fprintln(os.Stderr, "Nothing was changed: --fix has no safe repair for this host.")
		return false, nil
	}
	fmt.Fprintln(os.Stderr, "Plan for this host:")
	for _, step := range plan {
		fmt.Fprint(os.Stderr, doctor.Width(screenOf(os.Stderr).width).Advice("  ", step))
	}
	if err := confirm(c.Context, c.Bool("yes"), "Continue?"); err != nil {
		return false, err
	}
	for _, r := range repairs {
		if err := r.apply(c.Context); err != nil {
			return true, err
		}
	}
	fmt.Fprintln(os.Stderr, "The repairs are done. Checking again.")
	awaitRepairedNode(c.Context, in.paths)
	return true, nil
}

func planFileRepair(_ context.Context, in fixInput) repair {
	return repair{plan: install.PlanFix(in.paths), apply: func(context.Context) error { return install.Fix(in.paths) }}
}

// planDaemonStart starts the unit of a node whose daemon is down.
func planDaemonStart(ctx context.Context, in fixInput) repair {
	state, _ := config.LoadState(in.paths)
	isNode := state.Phase == config.PhaseReady || len(install.PlanFix(in.paths)) > 0
	if !isNode || state.Removed != nil || !in.isDown {
		return repair{}
	}
	if unit, err := systemd.State(ctx); err != nil || unit.IsAbsent() {
		return repair{} // the operator starts pgha by other means
	}
	return repair{plan: []string{"start pgha"}, apply: func(ctx context.Context) error { return startRepairedDaemon(ctx, in.paths) }}
}

func isDaemonDown(ctx context.Context, paths config.Paths) bool {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_, err := api.NewLocal(paths).Report(ctx)
	return errors.Is(err, api.ErrNotRunning)
}

// startRepairedDaemon returns once the daemon answers.
func startRepairedDaemon(ctx context.Context, paths config.Paths) error {
	if err := install.CheckStart(paths); err != nil {
		return fmt.Errorf("pgha still cannot start: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, fixStartTimeout)
	defer cancel()
	err := systemd.Start(ctx)
	if err != nil { // it may have joined an automatic restart that began before the repair
		err = systemd.Start(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w; to see why, run: pgha status", err)
	}
	for isDaemonDown(ctx, paths) {
		if !poll.Sleep(ctx, 200*time.Millisecond) {
			break
		}
	}
	if ctx.Err() != nil {
		return errors.New("pgha was started, but does not answer; to see why, run: pgha status")
	}
	return nil
}

// awaitRepairedNode keeps the checks that follow from reporting a node that is still starting. They report one that stays so.
func awaitRepairedNode(ctx context.Context, paths config.Paths) {
	ctx, cancel := context.WithTimeout(ctx, fixSettleTimeout)
	defer cancel()
	state, _ := config.LoadState(paths) // the checks report an unreadable file
	isStarting := func(m api.MemberStatus) bool {
		return m.Name == state.Node && m.Role == cluster.RoleData && m.Postgres == ""
	}
	poll.Holds(ctx, 500*time.Millisecond, fixSettleTimeout, func() bool {
		s, err := api.NewLocal(paths).Status(ctx)
		if err != nil {
			return errors.Is(err, api.ErrNotRunning)
		}
		passing := s.Conditions.On(state.Node).With(api.CodeProcessStart, api.CodeReplicaNotStreaming, api.CodeReplicaNotInSync)
		return s.Waiting == "" && s.Health != api.Unknown && len(passing) == 0 && !slices.ContainsFunc(s.Members, isStarting)
	})
}

// planSafeCommands runs the commands of the findings that are safe without a person's judgement.
func planSafeCommands(_ context.Context, in fixInput) (r repair) {
	commands := doctor.Repairs(in.report)
	for _, m := range commands {
		r.plan = append(r.plan, fmt.Sprintf("for [%s], run: %s", m.ID, strings.Join(m.Command, " ")))
	}
	r.apply = func(ctx context.Context) error {
		for _, m := range commands {
			if err := runRepairCommand(ctx, m.Command); err != nil {
				return fmt.Errorf("%s: %w", strings.Join(m.Command, " "), err)
			}
		}
		return nil
	}
	return r
}

// runRepairCommand runs argv with its output on stderr, because stdout is reserved for the report.
func runRepairCommand(ctx context.Context, argv []string) error {
	path := argv[0]
	if path == "pgha" {
		self, err := os.Executable()
		if err != nil {
			return fmt.Errorf("find own binary: %w", err)
		}
		path = self
	}
	cmd := exec.CommandContext(ctx, path, argv[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	return cmd.Run()
}
