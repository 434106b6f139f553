package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// again is up on a host that is the node already: it finishes what is missing, and brings the
// cluster's settings to those of the file.
func (u *upping) again(s config.State) error {
	if isDryRun(u.c) {
		plan, err := u.settingsPlan(u.c.Context)
		if err != nil && !errors.Is(err, api.ErrNotRunning) {
			return err
		}
		told := api.Plan{Title: fmt.Sprintf("Nothing: this host is node %s of cluster %q already", s.Node, s.ClusterName), Steps: config.Lines(plan.Diff)}
		if len(plan.Diff) > 0 {
			told.Title = "Change settings to those of " + u.path
		}
		return tellPlan(u.c, told)
	}
	return finishNode(u.c, u.p, u.paths, s, func(ctx context.Context, a nodeAnswer) error {
		r, err := u.settle(ctx)
		if err != nil {
			return fmt.Errorf("this host is node %s of cluster %s, and its settings are not those of %s: %w", s.Node, s.ClusterName, u.path, err)
		}
		a.Changed = a.Changed || r != nil
		return u.done(upAnswer{a, r})
	})
}

// settingsPlan is what the file would change. A witness leaves that to the data nodes.
func (u *upping) settingsPlan(ctx context.Context) (p api.SettingsPlan, err error) {
	if len(u.File.Settings) == 0 || u.Self.Role == cluster.RoleWitness {
		return p, nil
	}
	return api.NewLocal(u.paths).PlanSettings(ctx, api.SettingsRequest{Changes: u.File.Settings})
}

// settle makes the settings that the file names as it has them; nil: they were so.
func (u *upping) settle(ctx context.Context) (*api.SettingsResult, error) {
	p, err := u.settingsPlan(ctx)
	if err != nil || len(p.Diff) == 0 {
		return nil, err
	}
	printPlan(os.Stderr, p)
	if why := dangers(p, false); len(why) > 0 {
		fmt.Fprintln(os.Stderr, strings.Join(why, "\n"))
	}
	if err := confirm(u.c.Bool("yes"), "Make these changes?"); err != nil {
		return nil, err
	}
	// Without a revision: another host may do the same at this moment.
	answer, err := runOperation(ctx, "config", api.SettingsRequest{Changes: u.File.Settings}, 0, func(step string) { u.p.say("%s", step) })
	if err != nil {
		return nil, err
	}
	var r api.SettingsResult
	if err := json.Unmarshal(answer, &r); err != nil {
		return nil, fmt.Errorf("decode result: %w", err)
	}
	if r.Change == 0 {
		return nil, nil // another host was faster
	}
	return &r, nil
}

// withSettings adds what a file says to the settings of a new cluster.
func withSettings(s cluster.Settings, changes []config.Change, node string) (cluster.Settings, error) {
	next, err := config.Apply(s, "", changes)
	if err == nil {
		err = config.NeedsTrial(s, next, []string{node})
	}
	return next, err
}
