package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"pgha/internal/ops/backup"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/ops/recovery"
	"pgha/internal/ops/restore"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/supervisor"
)

// inspectRepository finds and reports the backup to restore, and checks that this host can restore it. Its only lasting change to the
// host is to install pgBackRest.
func (r *restoreRun) inspectRepository(ctx context.Context, cfg config.File) error {
	if err := r.ensurePgBackRest(ctx); err != nil {
		return err
	}
	uid, gid, groups, err := host.LookupUser(patroni.OSUser)
	if err != nil {
		return fmt.Errorf("look up the user %s, which the package pgbackrest creates: %w", patroni.OSUser, err)
	}
	user := &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}
	r.dir = filepath.Join(r.Paths.Run, "restore")
	for _, dir := range []string{r.Paths.Run, r.dir} {
		if err := fsx.MakeDir(dir, 0o711, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
	}
	r.Progress("reading the backup repository %s", r.Key.Store)
	key, err := r.Key.WithSAS(ctx, r.Paths.Etc)
	if err != nil {
		return err
	}
	engine, repo, err := key.OpenRepository(r.dir, install.DefaultDataDir(r.Paths, 1), user)
	if err != nil {
		return err
	}
	info, err := engine.Info(ctx)
	for _, status := range info.Repos {
		if err == nil {
			err = status.Problem
		}
	}
	err = r.Key.Secrets.Key.ExplainRejection(err)
	var refusal *pgbackrest.Error
	if errors.As(err, &refusal) && refusal.IsKeyRejected() {
		return fmt.Errorf("%w. Give a valid access key with --key-file FILE", err)
	}
	if err != nil {
		return err
	}
	bundle, err := r.newestBundle(ctx, engine, repo, info.Backups)
	if err != nil {
		return err
	}
	r.saved, r.gid = bundle.saved, int(gid)
	r.restorer = restore.FreshHost{Engine: engine, SegmentSize: bundle.SegmentSize, Clone: r.Clone, Workspace: restore.Workspace{
		RunDir: filepath.Join(r.dir, "server"), UID: int(uid), GID: int(gid), Settings: r.saved.Settings.Postgres,
		Command: func(ctx context.Context, path string, args ...string) *exec.Cmd {
			cmd := exec.CommandContext(ctx, path, args...)
			cmd.Env, cmd.Dir, cmd.SysProcAttr = supervisor.PlainEnv, "/", &syscall.SysProcAttr{Credential: user}
			return cmd
		},
	}}
	r.restorer.UseSavedState(ctx, r.saved.Keys, r.saved.Identity.Name)
	if r.target, err = r.restorer.FindSource(ctx, r.To); err != nil {
		return err
	}
	r.restorer.Dir = filepath.Dir(install.DefaultDataDir(r.Paths, r.target.Major))
	for _, line := range append(r.describeBackup(ctx), r.restorer.Losses()...) {
		r.Progress("%s", line)
	}
	if !r.Clone && (bundle.Legacy || r.StoreMoved) {
		r.Progress("warning: lost hosts that run an older pgha, or use another copy of the repository, " +
			"cannot detect this restore and would accept writes: destroy them, or run pgha reset there")
	}
	note, err := r.allowSSHClient(cfg, host.SSHConnection())
	if err != nil {
		return err
	}
	if note != "" {
		r.Progress("note: %s", note)
	}
	return r.checkRestorable(ctx, cfg)
}

// ensurePgBackRest installs pgBackRest if it is missing.
func (s *Setup) ensurePgBackRest(ctx context.Context) error {
	if _, err := os.Stat(pgbackrest.Program); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if s.DryRun {
		return errors.New("reading the backup repository requires pgBackRest: install the package pgbackrest, and repeat the command")
	}
	if err := s.Confirm("Reading the backup repository requires pgBackRest. Install it?"); err != nil {
		return err
	}
	s.Progress("installing pgbackrest")
	if err := os.MkdirAll(s.Paths.Lib, 0o711); err != nil { // for the record of the package's disabled service
		return fmt.Errorf("create state directory: %w", err)
	}
	return programs.EnsurePgBackRest(ctx, s.Paths, io.Discard)
}

// describeBackup describes the cluster and the recovery target, as lines of progress output.
func (r *restoreRun) describeBackup(ctx context.Context) []string {
	at := func(t time.Time) string { return t.UTC().Format(utcLayout) }
	var nodes []string
	for _, m := range r.saved.Members {
		nodes = append(nodes, fmt.Sprintf("%s (%s)", m.Name, m.Addr))
	}
	size := fmt.Sprintf("database size %s, PostgreSQL %d", config.FormatBytes(uint64(r.target.Size)), r.target.Major)
	if check := restore.SavedCheck(ctx, r.saved.Keys); check != nil && check.Duration > 0 && check.Size > 0 {
		size += fmt.Sprintf("; restoring %s took %s in the last restore check",
			config.FormatBytes(uint64(check.Size)), check.Duration.Round(time.Second))
	}
	target := "the cluster is restored as of " + r.target.To
	if r.target.To == "latest" {
		target = "the cluster is restored with all archived WAL, last archived at " + at(r.target.LastArchived())
	}
	found := fmt.Sprintf("found cluster %q (%s) of %s", r.saved.Identity.Name, r.saved.Identity.ID, strings.Join(nodes, ", "))
	if r.Clone {
		return []string{
			found, size, strings.Replace(target, "the cluster", fmt.Sprintf("the copy %q", r.CloneName), 1),
			"the copy has its own CA and backups, and the original's users and passwords; its subscriptions and scheduled jobs are off",
		}
	}
	return []string{
		found, size, target,
		"settings, CA and passwords are restored as of " + at(r.saved.Info.At),
		"note: make sure that the lost hosts do not start again: until they check the backup repository, " +
			"they would run as a second cluster (split-brain)",
	}
}

// allowSSHClient adds the client of the current SSH session to the networks from which the firewall accepts SSH. The saved networks
// may belong to a lost site, and would lock the operator out. session has the format of SSH_CONNECTION, and is empty on a console.
func (r *restoreRun) allowSSHClient(cfg config.File, session string) (note string, err error) {
	s := r.saved.Settings
	if r.Clone {
		s.Nodes = nil // a clone does not inherit per-node settings
	}
	firewall := config.FirewallsOf(s).ForNode(cfg.Name, cfg.Firewall.Mode)
	if firewall.Mode != config.FirewallHost || len(firewall.Managers) == 0 {
		return "", nil
	}
	client, _, _ := strings.Cut(session, " ")
	from, err := netip.ParseAddr(client)
	if err != nil {
		return fmt.Sprintf("SSH is allowed only from %s: to connect from elsewhere, run pgha config set %s+=NETWORK",
			joinPrefixes(firewall.Managers), config.KeyFirewallManagers), nil
	}
	from = from.Unmap().WithZone("")
	if from.IsLoopback() || slices.ContainsFunc(firewall.Managers, func(n netip.Prefix) bool { return n.Contains(from) }) {
		return "", nil
	}
	node := ""
	if len(s.Nodes[cfg.Name].Firewall.Managers) > 0 {
		node = cfg.Name // the lost node with this name overrode the cluster's list
	}
	r.saved.Settings, err = config.Apply(r.saved.Settings, node,
		[]config.Change{{Key: config.KeyFirewallManagers, Value: from.String(), Op: config.ChangeAdd}})
	return fmt.Sprintf("SSH is allowed only from %s, and you are logged in from %s: adding that address to %s",
		joinPrefixes(firewall.Managers), from, config.KeyFirewallManagers), err
}

// checkRestorable refuses a restore that would fail later, or that would cause a split brain with the original cluster.
func (r *restoreRun) checkRestorable(ctx context.Context, cfg config.File) error {
	if err := patroni.CheckPostgresVersion(r.target.Major); err != nil {
		return err
	}
	if err := r.restorer.CheckStorage(ctx, r.target); err != nil {
		return err
	}
	if r.Clone {
		return nil // the original cluster may keep running
	}
	others := slices.DeleteFunc(slices.Clone(r.saved.Members), func(m cluster.Member) bool { return m.Addr == cfg.Address })
	warnings, err := recovery.CheckLost(ctx, others)
	if err != nil {
		return err
	}
	for _, w := range warnings {
		r.Progress("note: %s", w)
	}
	if !slices.ContainsFunc(r.saved.Settings.ClientNets, func(n netip.Prefix) bool { return n.Contains(cfg.Address) }) {
		r.Progress("note: clients are allowed only from %s, and this host has %s: if they now connect from elsewhere, "+
			"run pgha config set clients+=NETWORK",
			joinPrefixes(r.saved.Settings.ClientNets), cfg.Address)
	}
	if err := r.checkFloating(ctx, cfg, r.saved.Settings.Floating); err != nil {
		r.Progress("note: the floating address is not restored: %v", err)
		r.saved.Settings.Floating = nil
	}
	return r.restorer.WaitArchiveIdle(ctx, r.target, r.Progress)
}

func joinPrefixes(all []netip.Prefix) string {
	var out []string
	for _, n := range all {
		out = append(out, n.String())
	}
	return strings.Join(out, ", ")
}

// openedBundle is a recovery bundle with its unpacked state.
type openedBundle struct {
	backup.Bundle
	saved recovery.BundleContents
}

// newestBundle reads the repository's recovery bundles and returns the newest. It unpacks them below r.dir.
func (r *restoreRun) newestBundle(ctx context.Context, engine pgbackrest.Runner, repo int, backups []pgbackrest.Backup,
) (openedBundle, error) {
	if len(backups) == 0 {
		return openedBundle{}, fmt.Errorf("%s has no backup of this cluster: use --store to name the location that contains the directory %s",
			r.Key.Store, r.Key.ClusterID)
	}
	bundles, damaged, err := r.Key.Bundles(ctx, engine, repo, backups)
	for _, file := range damaged {
		r.Progress("warning: the recovery bundle %s is damaged: recent changes of settings, CA and passwords may be lost", file)
	}
	if err != nil {
		return openedBundle{}, err
	}
	var all []openedBundle
	for _, b := range bundles {
		saved, err := recovery.OpenBundle(ctx, b.State, r.dir)
		if err != nil {
			return openedBundle{}, err
		}
		all = append(all, openedBundle{b, saved})
	}
	return slices.MaxFunc(all, compareBundles), nil
}

// compareBundles orders bundles by generation, then by etcd's revision. The nodes' clocks may differ.
func compareBundles(a, b openedBundle) int {
	g, h := a.Generation, b.Generation
	return cmp.Or(cmp.Compare(g.Number, h.Number), g.At.Compare(h.At), cmp.Compare(g.ID, h.ID),
		cmp.Compare(a.saved.Info.Revision, b.saved.Info.Revision))
}
