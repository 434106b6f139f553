package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/textfile"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
)

// UpOptions are the flags of pgha up.
type UpOptions struct {
	Path   string // of the cluster file
	Memory string
	Wait   time.Duration // for the other hosts
	// ApplySettings shows the plan, asks for confirmation, and runs the request.
	ApplySettings func(context.Context, api.SettingsPlan, api.SettingsRequest) (api.SettingsResult, error)
	// EnableBackups runs the request once.
	EnableBackups func(context.Context, api.BackupOnRequest) error
}

// upRun is the state of one call of Up.
type upRun struct {
	*Setup
	UpOptions
	hosts   install.Discovery
	started time.Time
	created bool // this run creates the cluster
}

// Up makes this host the node that a cluster file describes. Depending on the other hosts, it creates the cluster or joins it.
// On an existing node, it applies the file's settings.
func (s *Setup) Up(ctx context.Context, o UpOptions) error {
	if err := s.Lock(ctx); err != nil {
		return err
	}
	u := upRun{Setup: s, UpOptions: o, started: time.Now()}
	if err := u.readClusterFile(); err != nil {
		return err
	}
	state, err := config.LoadState(u.Paths)
	switch {
	case errors.Is(err, config.ErrNoNode):
	case err != nil:
		return err
	case state.Removed != nil:
		return cluster.Errorf(cluster.CodeOtherCluster, "%s: %s", state.Removed.Text(state.ClusterName), config.RemovalRemedy)
	case state.ClusterName != u.hosts.File.Cluster || state.Node != u.hosts.Self.Name || state.Role != u.hosts.Self.Role:
		return cluster.Errorf(cluster.CodeOtherCluster, "this host is the %s node %s of cluster %s, "+
			"but %s lists it as the %s node %s of cluster %s: correct the file, or run pgha reset first",
			state.Role, state.Node, state.ClusterName, u.Path, u.hosts.Self.Role, u.hosts.Self.Name, u.hosts.File.Cluster)
	case state.Phase == config.PhaseReady:
		return u.reconcile(ctx, state)
	default:
		u.hosts.JoinInterrupted = !state.IsBootstrapNode
	}
	if _, err := install.CheckFresh(u.Paths, err != nil || state.IsBootstrapNode); err != nil {
		return err
	}
	if err := s.sys.checkSystem(ctx, u.hosts.Self.Role); err != nil {
		return err
	}
	if err := u.readSecrets(); err != nil {
		return err
	}
	if err := s.sys.checkNoUserData(ctx, u.hosts.Self.Role, ""); err != nil { // before other hosts count on this one
		return err
	}
	if err := s.sys.checkDisk(s.Paths, config.File{Role: u.hosts.Self.Role}); err != nil {
		return err
	}
	if err := s.CheckConfirm(); err != nil { // before waiting for the other hosts
		return err
	}
	return u.createOrJoin(ctx)
}

// readClusterFile reads the cluster file and finds this host in it.
func (u *upRun) readClusterFile() error {
	text, err := textfile.Read(u.Path)
	if err == nil {
		u.hosts.File, err = config.ParseClusterFile(u.Path, []byte(text))
	}
	if err != nil {
		return config.BadRequest(err)
	}
	var here, all []string
	for _, n := range u.hosts.File.Nodes {
		all = append(all, n.Address.String())
		ok, err := u.sys.hasAddress(n.Address)
		if err != nil {
			return err
		}
		if ok {
			u.hosts.Self, here = n, append(here, n.Name)
		}
	}
	switch len(here) {
	case 0:
		return cluster.Errorf(cluster.CodeBadRequest,
			"%s: this host has none of the addresses %s: list the one at which the others reach it", u.Path, strings.Join(all, ", "))
	case 1:
		return nil
	}
	return cluster.Errorf(cluster.CodeBadRequest, "%s: this host has the addresses of %s: each node needs a host of its own",
		u.Path, strings.Join(here, " and "))
}

// readSecrets reads the secrets that this host needs from the cluster file's directory.
func (u *upRun) readSecrets() error {
	dataFile, witnessFile := install.SecretFiles(u.Path)
	for _, n := range u.hosts.File.Nodes {
		secret, path := &u.hosts.DataSecret, dataFile
		if u.hosts.Self.Role == cluster.RoleWitness || n.Role == cluster.RoleWitness {
			secret, path = &u.hosts.WitnessSecret, witnessFile
		}
		if n == u.hosts.Self || *secret != nil {
			continue
		}
		s, err := u.readSecret(path)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%s is missing: write the same secret to this file on each host (pgha token generate; "+
				"the witness gets only witness.secret)", path)
		}
		if err != nil {
			return config.BadRequest(err)
		}
		*secret = &s
	}
	if u.hosts.DataSecret != nil && u.hosts.WitnessSecret != nil && u.hosts.DataSecret.ID == u.hosts.WitnessSecret.ID {
		return errSameSecret
	}
	return nil
}

// createOrJoin waits for the other hosts, and then creates or joins the cluster.
func (u *upRun) createOrJoin(ctx context.Context) error {
	if u.DryRun {
		next, reason, _ := u.sys.probeHosts(u.hosts, ctx)
		title := map[install.Action]string{
			install.ActionWait: "Wait for the other hosts", install.ActionBootstrap: "Create the cluster on this host",
			install.ActionJoin: "Join the cluster",
		}[next]
		if err := permanentError(next, reason); err != nil {
			return err
		}
		cfg, err := u.nodeConfig(u.nodeOptions(), u.hosts.Self.Role)
		if err != nil {
			return err
		}
		_, plan, err := u.planHost(ctx, &cfg, dataSource{major: u.hosts.File.Postgres})
		if err != nil {
			return err
		}
		if u.backupsDiffer(nil) {
			plan += u.describeBackups() + "\n"
		}
		if next != install.ActionBootstrap && cfg.Role == cluster.RoleData {
			plan += "If the cluster runs another PostgreSQL version, setup installs that version instead."
		}
		return dryRun(title, reason+"\n"+plan)
	}
	responder, err := u.hosts.Announce()
	if err != nil {
		return err
	}
	next, members, err := u.waitForHosts(ctx)
	if err := errors.Join(err, responder.Close()); err != nil { // the daemon needs the responder's port
		return err
	}
	if next == install.ActionBootstrap {
		return u.create(ctx)
	}
	o := JoinOptions{NodeOptions: u.nodeOptions(), Role: u.hosts.Self.Role, Wait: u.Wait, started: u.started}
	tok, err := u.hosts.SecretFor(o.Role).FindToken(ctx, o.Role, members, u.retryOptions(o))
	if err != nil {
		return err
	}
	return u.joinCluster(ctx, o, tok, u.finish)
}

func (u *upRun) nodeOptions() NodeOptions {
	return NodeOptions{Name: u.hosts.Self.Name, Address: u.hosts.Self.Address.String(), Memory: u.Memory}
}

// permanentError returns an error for the decisions that waiting cannot change.
func permanentError(next install.Action, reason string) error {
	switch next {
	case install.ActionRefuse:
		return cluster.Errorf(cluster.CodeNameTaken, "%s", reason)
	case install.ActionRefuseForeign:
		return cluster.Errorf(cluster.CodeOtherCluster, "%s", reason)
	}
	return nil
}

// waitForHosts probes the other hosts until this host can create or join the cluster. It also returns the addresses of the members.
func (u *upRun) waitForHosts(ctx context.Context) (install.Action, []string, error) {
	deadline := time.Now().Add(u.Wait)
	for {
		next, reason, members := u.sys.probeHosts(u.hosts, ctx)
		if err := permanentError(next, reason); err != nil {
			return next, nil, err
		}
		if next != install.ActionWait {
			u.Progress("%s", reason)
			return next, members, nil
		}
		u.Progress("waiting: %s", reason)
		if time.Now().After(deadline) {
			return next, nil, cluster.Errorf(cluster.CodeUnreachable,
				"waited for %s: %s. Nothing was changed: run it again when that is fixed", u.Wait, reason)
		}
		if !poll.Sleep(ctx, time.Second+rand.N(time.Second)) { // jitter
			return next, nil, fmt.Errorf("interrupted while waiting: %s. Nothing was changed: run it again", reason)
		}
	}
}

// create makes this host the first node. Each secret admits as many nodes as the file lists for its role.
func (u *upRun) create(ctx context.Context) error {
	u.created = true
	var secrets []joinSecret
	for _, group := range []struct {
		role   cluster.NodeRole
		secret *cluster.SharedSecret
	}{{cluster.RoleData, u.hosts.DataSecret}, {cluster.RoleWitness, u.hosts.WitnessSecret}} {
		uses := 0
		for _, n := range u.hosts.File.Nodes {
			if n.Role == group.role && n != u.hosts.Self {
				uses++
			}
		}
		if uses > 0 {
			secrets = append(secrets, joinSecret{*group.secret, cluster.TokenSpec{Role: group.role, Uses: uses}})
		}
	}
	o := InitOptions{
		NodeOptions: u.nodeOptions(), Cluster: u.hosts.File.Cluster, Profile: DefaultProfile, Probes: []string{DefaultProbe},
		settings: u.hosts.File.Settings, Postgres: u.hosts.File.Postgres,
	}
	return u.createCluster(ctx, o, secrets, u.finish)
}

// finish deletes the secret files, which are no longer needed, applies the file's backups, and reports the result.
func (u *upRun) finish(ctx context.Context, r Result) error {
	dataFile, witnessFile := install.SecretFiles(u.Path)
	for _, path := range []string{dataFile, witnessFile} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			u.Progress("note: %s is no longer needed but could not be deleted: %v", path, err)
		}
	}
	if err := u.applyBackups(ctx, &r); err != nil {
		return err
	}
	return u.Ready(r)
}

// reconcile ensures that an existing node runs, and applies the file's settings to the cluster.
func (u *upRun) reconcile(ctx context.Context, state config.State) error {
	if u.DryRun {
		changes, err := u.planSettings(ctx)
		if err != nil && !errors.Is(err, api.ErrNotRunning) {
			return err
		}
		plan := unchangedPlan(state)
		plan.Steps = changes.Plan().Steps
		if status, err := api.NewLocal(u.Paths).Status(ctx); err == nil && u.backupsDiffer(status.Backups) {
			plan.Steps = append(plan.Steps, u.describeBackups())
		}
		if len(plan.Steps) > 0 {
			plan.Title = "Apply the settings in " + u.Path
		}
		return DryRunError{plan}
	}
	return u.ensureRunning(ctx, state.Role, func(ctx context.Context, r Result) error {
		var applied api.SettingsResult
		plan, err := u.planSettings(ctx)
		if err == nil && len(plan.Diff) > 0 {
			// The request has no revision, because another host may apply the same file concurrently.
			applied, err = u.ApplySettings(ctx, plan, api.SettingsRequest{Changes: u.hosts.File.Settings})
		}
		if err != nil {
			return fmt.Errorf("this host is node %s of cluster %s, but the settings in %s were not applied: %w",
				state.Node, state.ClusterName, u.Path, err)
		}
		if applied.Change != 0 { // 0 also if another host was faster
			r.Changed, r.Settings = true, &applied
		}
		return u.finish(ctx, r)
	})
}

// planSettings returns the changes that the file's settings would make. Only data nodes apply settings.
func (u *upRun) planSettings(ctx context.Context) (p api.SettingsPlan, err error) {
	if len(u.hosts.File.Settings) == 0 || u.hosts.Self.Role == cluster.RoleWitness {
		return p, nil
	}
	return api.NewLocal(u.Paths).PlanSettings(ctx, api.SettingsRequest{Changes: u.hosts.File.Settings})
}
