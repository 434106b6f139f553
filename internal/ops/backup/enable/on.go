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

func (e *Enabler) PlanEnable(ctx context.Context, n *node.Node, req api.BackupOnRequest) (api.Plan, error) {
	o, err := e.preflight(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	nodes := []string{o.primary.Name}
	for _, member := range o.others {
		nodes = append(nodes, member.Name)
	}
	slices.Sort(nodes)
	if o.keyOnly {
		return api.Plan{Title: "Access " + o.next.Settings.Store + " with a new key",
				Steps: []string{fmt.Sprintf("The new key is tested from %s and replaces the old key.",
					strings.Join(nodes, " and "))}},
			nil
	}
	p := api.Plan{Title: "Keep backups " + o.next.DescribeLocation()}
	if o.next.Secrets.Key.IsIdentity() {
		p.Steps = append(p.Steps, "Each data node obtains access with its VM's managed identity, through Azure's metadata service.")
	}
	if !o.unchanged && o.next.UsesLocalRepos() {
		p.Steps = append(p.Steps, fmt.Sprintf("If missing, pgBackRest is installed on %s.", strings.Join(nodes, " and ")),
			"PostgreSQL starts archiving its WAL to these disks. It is not restarted.")
		p.Warning = localReposWarning
	} else if !o.unchanged {
		p.Steps = append(p.Steps,
			fmt.Sprintf("The repository is tested from %s; pgBackRest is installed if it is missing.", strings.Join(nodes, " and ")))
		if o.probe != probeNone {
			p.Steps = append(p.Steps, "Nothing changes unless the repository passes a test: "+o.probe.steps()+".")
		}
		p.Steps = append(p.Steps, "PostgreSQL starts archiving its WAL to the repository. It is not restarted.")
	}
	p.Steps = append(p.Steps, "A full backup is taken if there is none. Schedule: "+o.next.Settings.DescribeSchedule()+".")
	return p, nil
}

const localReposWarning = "these backups are lost if both data nodes are lost. For an off-site repository: pgha backup on STORE"

// Enable turns on WAL archiving and takes the first backup.
func (e *Enabler) Enable(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupOnRequest) (out api.BackupResult, err error) {
	o, err := e.preflightAndProbe(ctx, n, r, req)
	if err != nil {
		return out, err
	}
	if o.keyOnly {
		if err := e.settings.Put(ctx, o.next, o.rev); err != nil {
			return out, err
		}
		n.Event(api.EventSecrets, "", r.Actor(), "the access key of the backup repository was changed")
		r.Report("the new access key is in use. The recovery key has changed too: save it with pgha backup key")
		out.Node = n.Config.Name
		if w := n.World().Backups; w != nil && w.Last != nil {
			out.Backup = *w.Last
		}
		return out, nil
	}
	if !o.unchanged {
		before, _ := e.settings.Get()
		if err := e.settings.Put(ctx, o.next, o.rev); err != nil {
			return out, err
		}
		n.Event(api.EventConfig, "", r.Actor(), "backups are on, %s", o.next.DescribeLocation())
		if before.UsesLocalRepos() && !o.next.UsesLocalRepos() {
			r.Report("the backups on the disks of %s are kept: once the new backups go back far enough, delete %s there",
				strings.Join(before.RepoNodes(), " and "), repository.LocalDir(n))
		}
	}
	r.IfAborted("backups are on, and unarchived WAL accumulates on the disk: repeat the command, or revert with pgha backup off")
	if err := awaitSettingsApplied(ctx, n, o); err != nil {
		return out, err
	}
	isPushCommand := func(command string) bool { return pgbackrest.IsPushCommand(command, n.Paths.BackupConf()) }
	if err := awaitArchiveCommand(ctx, n, o.primary, isPushCommand); err != nil {
		return out, err
	}
	r.Report("%s: archiving the first WAL file", o.primary.Name)
	if _, err := CheckArchivingTask.RunOn(ctx, n, o.primary, node.None{}); err != nil {
		return out, err
	}
	if !o.next.UsesLocalRepos() {
		return e.ensureFullBackup(ctx, n, r, o.next, o.primary, func() (api.BackupResult, error) {
			return e.taker.BackUpToExternalRepo(ctx, n, r, api.BackupRequest{Full: true})
		})
	}
	for _, member := range append([]cluster.Member{o.primary}, o.others...) {
		if o.next.RepoNumber(member.Name) == 0 {
			continue
		}
		backup, err := e.ensureFullBackup(ctx, n, r, o.next, member,
			func() (api.BackupResult, error) { return take.BackUpOnNode(ctx, n, r, member, take.KindFull) })
		if err != nil && member.Name != o.primary.Name {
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
		if backup.Full && !backup.Started.Before(v.Since) && !dates.IsFuture(backup.Ended, dates.Now(e.n)) {
			r.Report("a full backup from %s already exists", backup.Ended.Local().Format(time.DateTime))
			return api.BackupResult{Node: member.Name, Backup: backup}, nil
		}
	}
	return backUp()
}

// awaitSettingsApplied waits until the data nodes use the new settings; a stale node would write the first backup to the previous
// repository. Only the primary is required.
func awaitSettingsApplied(ctx context.Context, n *node.Node, o change) error {
	for _, m := range append([]cluster.Member{o.primary}, o.others...) {
		start := time.Now()
		err := poll.Until(ctx, applyPollInterval, primaryApplyTimeout, func() (bool, error) {
			p, err := take.ProgressTask.RunOn(ctx, n, m, node.None{})
			catchesUpLater := m.Name != o.primary.Name && (err != nil || time.Since(start) > replicaApplyTimeout)
			return err == nil && p.Since.Equal(o.next.Since) || catchesUpLater, nil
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
