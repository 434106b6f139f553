package enable

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/localrepo"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// change is what pgha backup on will do, and the nodes involved.
type change struct {
	before, next settings.Stored
	rev          int64            // of before, in etcd
	unchanged    bool             // next equals before
	keyOnly      bool             // no primary is serving, and only the access key changes
	probe        probeLevel       // the test that the repository must pass first
	primary      cluster.Member   // with keyOnly, this node
	others       []cluster.Member // the other data nodes
}

// followsDefaultBackups reports whether the change starts from the backups that pgha has turned on by itself.
func (c change) followsDefaultBackups() bool { return c.before.On && c.before.Default }

// decideChangeAllowed refuses a change of the backup settings while a restore overwrites the database. The restore needs the
// repository to resume or roll back.
func decideChangeAllowed(w node.World) error {
	if !w.RestoreHoldsClients() {
		return nil
	}
	return cluster.Errorf(cluster.CodeConflict, "%s has not finished and needs the current backup settings: finish it with %s first, "+
		"then repeat", w.Restoring.What, w.Restoring.GoOn)
}

// preflight works out the change for a request, and refuses it if the cluster cannot apply it now. It changes nothing.
func (e *Enabler) preflight(ctx context.Context, n *node.Node, req api.BackupOnRequest) (out change, err error) {
	before, rev, err := e.settings.Fetch(ctx)
	if err != nil {
		return out, err
	}
	if before.Secrets.Passphrase == "" {
		before.Secrets.Passphrase, err = firstPassphrase(n)
		if err != nil {
			return out, err
		}
	}
	out.before, out.rev = before, rev
	req, err = withSSHKeys(ctx, n, before, req)
	if err != nil {
		return out, err
	}
	out.next, out.unchanged, err = applyRequest(before, req, time.Now())
	if err != nil {
		return out, err
	}
	if ca := readStorableCA(n, req.Store); ca != "" && ca != out.next.Secrets.CA {
		out.next.Secrets.CA, out.next.KeyShown, out.unchanged = ca, time.Time{}, false // the recovery key changes
	}
	if err := checkIdentitySupport(ctx, n, before, out.next); err != nil {
		return out, err
	}
	// A new key is accepted even during a restore, which may have stopped because the old key was rejected.
	changesOnlyKey := isKeyChangeOnly(before, out.next)
	refusal := decideChangeAllowed(n.World())
	if refusal != nil && !changesOnlyKey {
		return out, refusal
	}
	if out.next.Settings.Store == "" {
		if placed := localrepo.DecidePlacement(out.next, n.World(), time.Now()); placed != out.next {
			out.next, out.unchanged = placed, false
		}
	}
	observed, _, err := switchover.Observe(ctx, n)
	hasServingPrimary := refusal == nil && err == nil && observed.Leader != ""
	out.keyOnly = changesOnlyKey && !hasServingPrimary
	if out.keyOnly {
		out.primary, err = n.Member(n.Config.Name)
		out.others = e.dataNodesExcept(n.Config.Name)
		return out, err
	}
	if err != nil {
		return out, err
	}
	var a archiveSettings
	if observed.Leader != "" {
		out.primary, err = n.Member(observed.Leader)
		if err != nil {
			return out, err
		}
		if a, err = queryArchiveSettings(ctx, n, out.primary); err != nil {
			return out, err
		}
	}
	out.others, out.probe = e.dataNodesExcept(observed.Leader), decideProbeLevel(before, out.next)
	return out, decideEnable(observed.Leader, a, n.Paths.BackupConf())
}

// preflightAndProbe tests the requested repository and returns the change to store. It changes no setting.
func (e *Enabler) preflightAndProbe(ctx context.Context, n *node.Node, r *ops.Run, req api.BackupOnRequest) (change, error) {
	tested, err := e.preflight(ctx, n, req)
	if err != nil {
		return tested, err
	}
	replicas, err := connectFromAllNodes(ctx, n, r, tested)
	if err != nil || tested.probe == probeNone {
		return tested, err
	}
	if err := probeFromAllNodes(ctx, n, r, tested, replicas); err != nil {
		return tested, err
	}
	// The test can take hours, during which the primary may change or a restore may start.
	c, err := e.preflight(ctx, n, req)
	hasChanged := c.before.On != tested.before.On || c.before.Settings != tested.before.Settings
	if err == nil && hasChanged && !c.followsDefaultBackups() {
		err = cluster.Errorf(cluster.CodeConflict, "the backup settings were changed during the test: check pgha backup, then repeat")
	}
	return c, err
}

func (e *Enabler) dataNodesExcept(name string) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(e.n.World().Members),
		func(member cluster.Member) bool { return member.Role != cluster.RoleData || member.Name == name })
}

// archiveSettings are archive_mode, archive_command and archive_library.
type archiveSettings struct {
	Mode, Command, Library string
}

// decideEnable returns an error if backups cannot be enabled. conf is pgBackRest's configuration file. Another tool's archiving
// is never replaced as a side effect.
func decideEnable(leader string, a archiveSettings, conf string) error {
	hasForeignCommand := a.Command != "" && a.Command != patroni.NoopArchiveCommand && !pgbackrest.IsPushCommand(a.Command, conf)
	switch {
	case leader == "":
		return cluster.Errorf(cluster.CodeConflict, "there is no primary, and backups need one: see pgha status")
	case a.Mode != "on":
		return cluster.Errorf(cluster.CodeConflict,
			"archive_mode is %s, but backups need it on, which requires a restart of PostgreSQL: repeat the command with --restart", a.Mode)
	case a.Library != "":
		return cluster.Errorf(cluster.CodeConflict, "another tool archives the WAL (archive_library is %s), and only one can: pgha config unset postgresql.archive_library, then repeat",
			a.Library)
	case hasForeignCommand:
		return cluster.Errorf(cluster.CodeConflict, "another tool archives the WAL (archive_command is %s), and only one can: "+
			"disable it with pgha config set postgresql.archive_command=%s, then repeat",
			a.Command, patroni.NoopArchiveCommand)
	}
	return nil
}

// archiveSettingsSQL returns an empty string for the command while archive_mode is off, and for archive_library before PostgreSQL 15.
const archiveSettingsSQL = `SELECT current_setting('archive_mode'),
	coalesce(nullif(current_setting('archive_command'), '(disabled)'), ''),
	coalesce(current_setting('archive_library', true), '')`

func queryArchiveSettings(ctx context.Context, n *node.Node, m cluster.Member) (a archiveSettings, err error) {
	c, err := n.ConnectPostgres(ctx, m, "postgres")
	if err != nil {
		return a, fmt.Errorf("query PostgreSQL on %s: %w", m.Name, err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	err = c.QueryRow(ctx, archiveSettingsSQL).Scan(&a.Mode, &a.Command, &a.Library)
	if err != nil {
		return a, fmt.Errorf("query PostgreSQL on %s: %w", m.Name, err)
	}
	return a, nil
}
