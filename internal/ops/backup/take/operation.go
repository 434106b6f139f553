package take

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/integrity"
)

// Kind is the type of a backup.
type Kind string

// The kinds of backups. KindNone means that none is to be taken.
const (
	KindNone        Kind = ""
	KindFull        Kind = "full"
	KindIncremental Kind = "incremental"
)

// Operation declares pgha backup now.
func (t *Taker) Operation() ops.Spec {
	return ops.Long(ops.Implement(api.OpBackupNow, ops.DataNode, t.planBackup, t.runBackup), backupCommand)
}

// backupCommand returns the command that repeats a request, or "" if there is none.
func backupCommand(req api.BackupRequest) ops.CommandLine {
	if req.Node != "" { // only the schedule asks for one node's backup
		return ""
	}
	return ops.CommandLine("pgha backup now").Flag("full", req.Full)
}

func (t *Taker) planBackup(ctx context.Context, n *node.Node, req api.BackupRequest) (api.Plan, error) {
	if v, _ := t.settings.Get(); v.On && v.UsesLocalRepos() {
		return api.Plan{Title: "Take a backup on the disks of " + strings.Join(v.RepoNodes(), " and "),
			Steps: []string{"Each node backs up its own data."}}, nil
	}
	o, err := t.observe(ctx, n)
	if err != nil {
		return api.Plan{}, err
	}
	name, kind, err := t.chooseNodeAndKind(o, req)
	if err != nil {
		return api.Plan{}, err
	}
	return backupPlan(name, o, kind), nil
}

func backupPlan(name string, o observation, kind Kind) api.Plan {
	p := api.Plan{Title: fmt.Sprintf("Take a backup on %s", name)}
	if kind == KindFull {
		p.Steps = []string{fmt.Sprintf("A full backup copies all data: %s.", config.FormatBytes(uint64(o.nodes[name].Size)))}
	} else {
		p.Steps = []string{"An incremental backup copies the changes since the last backup."}
	}
	if name == o.Leader {
		p.Steps = append(p.Steps, fmt.Sprintf("%s is the primary; the backup runs at low priority.", name))
	}
	return p
}

// runBackup implements pgha backup now.
func (t *Taker) runBackup(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupRequest) (api.BackupResult, error) {
	if v, _ := t.settings.Get(); v.On && v.UsesLocalRepos() {
		return t.backUpToLocalRepos(ctx, n, r, v, req)
	}
	return t.BackUpToExternalRepo(ctx, n, r, req)
}

// BackUpToExternalRepo chooses one node and takes the backup there.
func (t *Taker) BackUpToExternalRepo(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupRequest) (api.BackupResult, error) {
	o, err := t.observe(ctx, n)
	if err != nil {
		return api.BackupResult{}, err
	}
	name, kind, err := t.chooseNodeAndKind(o, req)
	if err != nil {
		return api.BackupResult{}, err
	}
	member, err := n.Member(name)
	if err != nil {
		return api.BackupResult{}, err
	}
	return BackUpOnNode(ctx, n, r, member, kind)
}

// backUpToLocalRepos takes a backup on each node that has a repository. An unreachable node catches up when it returns.
func (t *Taker) backUpToLocalRepos(
	ctx context.Context, n *node.Node, r *ops.Run, v settings.Stored, req api.BackupRequest,
) (out api.BackupResult, err error) {
	var errs []error
	states := StateTask.RunOnMembers(ctx, n, n.World().PromotableNodes(), node.None{})
	for _, name := range v.RepoNodes() {
		if req.Node != "" && req.Node != name {
			continue
		}
		s, inActiveSite := states[name]
		if !inActiveSite { // its repository is about to move
			continue
		}
		hasRefused := errors.As(s.Err, new(*cluster.Error))
		isOnlyTarget := req.Node != ""
		if s.Err != nil && (hasRefused || isOnlyTarget) {
			errs = append(errs, fmt.Errorf("%s: %w", name, s.Err))
			continue
		}
		if s.Err != nil {
			r.Report("%s does not answer; it takes a backup when it returns", name)
			continue
		}
		if name != n.Config.Name && t.repos.RejectsCertificate(name) {
			r.Report("%s takes no backup until its clock is corrected", name)
			continue
		}
		if t.repos.LacksRoom(v, name) {
			r.Report("%s takes no backup while its disk is nearly full", name)
			continue
		}
		if LeavesBackupToOthers(n.World(), v.RepoNodes(), name) {
			r.Report("%s takes no backup until its data is repaired: %s", name, api.RepairCommand)
			continue
		}
		member, err := n.Member(name)
		if err != nil {
			return out, err
		}
		kind := KindIncremental
		hasFull := slices.ContainsFunc(s.Value.Backups, func(backup api.Backup) bool { return backup.Full })
		if req.Full || !hasFull {
			kind = KindFull
		}
		backup, err := BackUpOnNode(ctx, n, r, member, kind)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
			if ctx.Err() != nil { // the next node's backup would replace the message about this one
				break
			}
			continue
		}
		out = backup
	}
	if len(errs) == 0 && out.Node == "" {
		return out, cluster.Errorf(cluster.CodeUnavailable, "no node with a local backup repository is reachable and can take a backup: see pgha status")
	}
	return out, errors.Join(errs...)
}

// BackUpOnNode takes a backup on m and reports its progress.
func BackUpOnNode(ctx context.Context, n *node.Node, r *ops.Run, m cluster.Member, kind Kind) (out api.BackupResult, err error) {
	name := m.Name
	r.Report("%s: making the backup (%s)", name, kind)
	r.IfAborted("the backup on %s is incomplete; earlier backups are intact", name)
	start, req := time.Now(), Request{Full: kind == KindFull, Routine: node.IsRoutineOn(ctx, m)}
	backup, err := ops.WithProgress(r, name, func() (float64, string) {
		p, _ := ProgressTask.RunOn(ctx, n, m, node.None{}) // BackupTask reports node failures
		return p.Done, ""
	}, func() (api.Backup, error) { return BackupTask.RunOn(ctx, n, m, req) })
	if refusal, ok := errors.AsType[*cluster.Error](err); ok && refusal.Code == cluster.CodeConflict {
		r.IfAborted("") // the backup never started
	}
	if err != nil {
		return out, err
	}
	r.IfAborted("") // this backup is complete, even if that of another node fails later
	if backup.Full && kind == KindIncremental {
		kind = KindFull
		r.Report("%s: took a full backup, because no earlier backup could serve as the base", name)
	}
	size, elapsed := config.FormatBytes(uint64(backup.Stored)), time.Since(start).Round(time.Second)
	if backup.Damaged {
		r.Report("%s: WARNING: %s (%s in %s)", name, backup.DamageText(), size, elapsed)
	} else {
		r.Report("%s: the backup %s is complete: %s in %s", name, backup.Label, size, elapsed)
	}
	if backup.Suspect != "" {
		r.Report("%s: WARNING: this backup is suspect: %s", name, backup.Suspect)
	}
	if err := integrity.RecordBackup(ctx, n, name, backup); err != nil {
		n.Log.Warn("cannot store which pages the backup has checked", "err", err)
	}
	n.Event(api.EventOperation, name, r.Actor(), "the backup %s completed (%s)", backup.Label, kind)
	return api.BackupResult{Node: name, Backup: backup}, nil
}
