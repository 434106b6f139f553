package enable

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
	"pgha/internal/pg/pgbackrest"
)

const (
	// primaryApplyTimeout limits the wait for the primary to apply a new archive_command.
	primaryApplyTimeout = time.Minute
	// replicaApplyTimeout limits the wait for a replica's daemon to read new settings.
	replicaApplyTimeout = 10 * time.Second
	applyPollInterval   = 200 * time.Millisecond
)

// PlanEnable describes what pgha backup on would do.
func (e *Enabler) PlanEnable(ctx context.Context, n *node.Node, req api.BackupOnRequest) (api.Plan, error) {
	c, err := e.preflight(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	nodes := []string{c.primary.Name}
	for _, member := range c.others {
		nodes = append(nodes, member.Name)
	}
	slices.Sort(nodes)
	if c.keyOnly {
		step := fmt.Sprintf("The new key is tested from %s and replaces the old key.", strings.Join(nodes, " and "))
		return api.Plan{Title: "Access " + c.next.Settings.Store + " with a new key", Steps: append(sshSteps(c.next), step)}, nil
	}
	p := api.Plan{Title: "Keep backups " + c.next.DescribeLocation(), Steps: sshSteps(c.next)}
	if c.next.Secrets.Key.IsIdentity() {
		p.Steps = append(p.Steps, "Each data node obtains access with its VM's managed identity, through Azure's metadata service.")
	}
	if !c.unchanged && c.next.UsesLocalRepos() {
		p.Steps = append(p.Steps, fmt.Sprintf("If missing, pgBackRest is installed on %s.", strings.Join(nodes, " and ")),
			"PostgreSQL starts archiving its WAL to these disks. It is not restarted.")
		p.Warning = localReposWarning
	} else if !c.unchanged {
		p.Steps = append(p.Steps,
			fmt.Sprintf("The repository is tested from %s; pgBackRest is installed if it is missing.", strings.Join(nodes, " and ")))
		if c.probe != probeNone {
			p.Steps = append(p.Steps, "Nothing changes unless the repository passes a test: "+c.probe.steps()+".")
		}
		p.Steps = append(p.Steps, "PostgreSQL starts archiving its WAL to the repository. It is not restarted.")
	}
	p.Steps = append(p.Steps, "A full backup is taken if there is none. Schedule: "+c.next.Settings.DescribeSchedule()+".")
	return p, nil
}

const localReposWarning = "these backups are lost if both data nodes are lost. For an off-site repository: pgha backup on STORE"

// Enable turns on WAL archiving and takes the first backup.
func (e *Enabler) Enable(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupOnRequest) (out api.BackupResult, err error) {
	c, err := e.preflightAndProbe(ctx, n, r, req)
	if err != nil {
		return out, err
	}
	if c.keyOnly {
		return e.replaceKey(ctx, n, r, c)
	}
	if !c.unchanged {
		c, err = e.store(ctx, c, func() (change, error) { return e.preflight(ctx, n, req) })
		if req.Default && errors.Is(err, cluster.ErrConflict) {
			r.Report("an operator has configured the backups meanwhile, so the default backups are not needed")
			return out, nil
		}
		if err != nil {
			return out, err
		}
		n.Event(api.EventConfig, "", r.Actor(), "backups are on, %s", c.next.DescribeLocation())
		if c.before.UsesLocalRepos() && !c.next.UsesLocalRepos() {
			r.Report("the backups on the disks of %s are kept: once the new backups go back far enough, delete %s there",
				strings.Join(c.before.RepoNodes(), " and "), repository.LocalDir(n))
		}
	}
	r.IfAborted("backups are on, and unarchived WAL accumulates on the disk: repeat the command, or revert with pgha backup off")
	if err := awaitSettingsApplied(ctx, n, c); err != nil {
		return out, err
	}
	isPushCommand := func(command string) bool { return pgbackrest.IsPushCommand(command, n.Paths.BackupConf()) }
	if err := awaitArchiveCommand(ctx, n, c.primary, isPushCommand); err != nil {
		return out, err
	}
	r.Report("%s: archiving the first WAL file", c.primary.Name)
	if _, err := CheckArchivingTask.RunOn(ctx, n, c.primary, node.None{}); err != nil {
		return out, err
	}
	return e.takeFirstBackups(ctx, n, r, c)
}

// store saves the new settings, and returns the change that it has saved. In a new cluster, the default backups can start while an
// operator's command runs. That is no conflict: recompute then works the change out again, from their settings.
func (e *Enabler) store(ctx context.Context, c change, recompute func() (change, error)) (change, error) {
	putErr := e.settings.Put(ctx, c.next, c.rev)
	if !errors.Is(putErr, cluster.ErrConflict) {
		return c, putErr
	}
	c, err := recompute()
	if err != nil {
		return c, err
	}
	if !c.followsDefaultBackups() {
		return c, putErr
	}
	return c, e.settings.Put(ctx, c.next, c.rev)
}

// replaceKey stores a new access key while no primary is serving. It takes no backup, and returns the last one.
func (e *Enabler) replaceKey(ctx context.Context, n *node.Node, r *ops.Run, c change) (out api.BackupResult, err error) {
	if err := e.settings.Put(ctx, c.next, c.rev); err != nil {
		return out, err
	}
	n.Event(api.EventSecrets, "", r.Actor(), "the access key of the backup repository was changed")
	r.Report("the new access key is in use. The recovery key has changed too: save it with pgha backup key")
	out.Node = n.Config.Name
	if status := n.World().Backups; status != nil && status.Last != nil {
		out.Backup = *status.Last
	}
	return out, nil
}

// takeFirstBackups makes sure that each repository has a full backup. The scheduler makes up for a replica's failure.
func (e *Enabler) takeFirstBackups(ctx context.Context, n *node.Node, r *ops.Run, c change) (out api.BackupResult, err error) {
	if !c.next.UsesLocalRepos() {
		return e.ensureFullBackup(ctx, n, r, c.next, c.primary, func() (api.BackupResult, error) {
			return e.taker.BackUpToExternalRepo(ctx, n, r, api.BackupRequest{Full: true})
		})
	}
	for _, member := range append([]cluster.Member{c.primary}, c.others...) {
		if c.next.RepoNumber(member.Name) == 0 {
			continue
		}
		backup, err := e.ensureFullBackup(ctx, n, r, c.next, member,
			func() (api.BackupResult, error) { return take.BackUpOnNode(ctx, n, r, member, take.KindFull) })
		if err != nil && member.Name != c.primary.Name {
			r.Report("%s has no backup yet and will take one as soon as possible: %v", member.Name, err)
			continue
		}
		if err != nil {
			return out, err
		}
		out = backup
	}
	return out, nil
}

// ensureFullBackup calls backUp unless the member has a full backup taken since archiving started.
func (e *Enabler) ensureFullBackup(
	ctx context.Context, n *node.Node, r *ops.Run, v settings.Stored, member cluster.Member, backUp func() (api.BackupResult, error),
) (api.BackupResult, error) {
	s, err := take.StateTask.RunOn(ctx, n, member, node.None{})
	if err != nil {
		return api.BackupResult{}, err
	}
	for _, backup := range slices.Backward(s.Backups) {
		isSinceArchivingBegan := !backup.Started.Before(v.Since) && !dates.IsFuture(backup.Ended, dates.Now(e.n))
		if backup.Full && isSinceArchivingBegan {
			r.Report("a full backup from %s already exists", backup.Ended.Local().Format(time.DateTime))
			return api.BackupResult{Node: member.Name, Backup: backup}, nil
		}
	}
	return afterOtherBackups(ctx, n, r, backUp)
}

// afterOtherBackups repeats a backup that has failed while another one ran, such as the automatic first one of a new cluster.
func afterOtherBackups(
	ctx context.Context, n *node.Node, r *ops.Run, backUp func() (api.BackupResult, error),
) (api.BackupResult, error) {
	const attempts = 3 // the default backups take one on each of two nodes
	for attempt := 1; ; attempt++ {
		result, err := backUp()
		if err == nil || attempt == attempts || !isAnyBackupRunning(ctx, n) {
			return result, err
		}
		r.Report("waiting for the end of another backup")
		hasEnded := func() (bool, error) { return !isAnyBackupRunning(ctx, n), nil }
		if err := poll.Until(ctx, repository.PollInterval, 0, hasEnded); err != nil {
			return result, err
		}
	}
}

func isAnyBackupRunning(ctx context.Context, n *node.Node) bool {
	for _, result := range take.StateTask.RunOnAll(ctx, n, node.None{}) {
		if result.Err == nil && result.Value.Running {
			return true
		}
	}
	return false
}

// awaitSettingsApplied waits until the data nodes use the new settings; a stale node would write the first backup to the previous
// repository. Only the primary is required.
func awaitSettingsApplied(ctx context.Context, n *node.Node, c change) error {
	for _, m := range append([]cluster.Member{c.primary}, c.others...) {
		start := time.Now()
		err := poll.Until(ctx, applyPollInterval, primaryApplyTimeout, func() (bool, error) {
			p, err := take.ProgressTask.RunOn(ctx, n, m, node.None{})
			catchesUpLater := m.Name != c.primary.Name && (err != nil || time.Since(start) > replicaApplyTimeout)
			hasApplied := err == nil && p.Since.Equal(c.next.Since)
			return hasApplied || catchesUpLater, nil
		})
		if errors.Is(err, poll.ErrTimeout) {
			return cluster.Errorf(cluster.CodeUnavailable, "%s did not apply the backup settings within %s: see pgha status there",
				m.Name, primaryApplyTimeout)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitArchiveCommand waits until m's archive_command matches.
func awaitArchiveCommand(ctx context.Context, n *node.Node, m cluster.Member, matches func(command string) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, primaryApplyTimeout,
		fmt.Errorf("PostgreSQL on %s did not apply its archive_command within %s: see pgha status", m.Name, primaryApplyTimeout))
	defer cancel()
	return poll.Until(ctx, applyPollInterval, 0, func() (bool, error) {
		a, err := queryArchiveSettings(ctx, n, m)
		return err == nil && matches(a.Command), nil
	})
}
