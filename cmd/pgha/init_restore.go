package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/recovery"
	"pgha/internal/ops/restore"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/supervisor"
)

// ofTheCluster are the flags of init that a restored cluster has its own values for.
var ofTheCluster = []string{"cluster", "clients", "probe", "async", "profile", "adopt"}

// runInitRestore brings back a cluster of which nothing is left but its store and its key.
func runInitRestore(c *cli.Context) error {
	if err := host.CheckRoot(); err != nil {
		return err
	}
	for _, flag := range ofTheCluster {
		if c.IsSet(flag) {
			return fmt.Errorf("--%s does not go with --restore: the cluster comes back as it was. Change it afterwards, with pgha config set", flag)
		}
	}
	key, err := readRecoveryKey(c) // before claimHost, which may wait while ps shows the key
	if err != nil {
		return err
	}
	if err := claimHost(c); err != nil {
		return err
	}
	paths := config.DefaultPaths()
	again, err := install.CheckFresh(paths, true)
	if err != nil {
		return err
	}
	as := c.String("as")
	if c.IsSet("as") {
		if err := cluster.ValidateName("cluster name", as); err != nil {
			return fmt.Errorf("--as: %w", err)
		}
	}
	if again != nil && (!again.Restored || as == "" && again.ClusterID != key.ClusterID || as != "" && (again.Adopted == "" || again.ClusterName != as)) {
		return fmt.Errorf("%s was interrupted on this host, for another cluster: clean up with pgha reset first", config.InitOrJoin(*again))
	}
	cfg, err := nodeConfig(c, cluster.RoleData)
	if err != nil {
		return err
	}
	if err := install.CheckNoUserData(c.Context, cfg.Role, ""); err != nil { // before pgBackRest is installed
		return err
	}
	p := newProgress()
	lost, err := lookAtLost(c, p, paths, key, cfg)
	if err == nil {
		err = lost.bringBack(c, p, paths, cfg, again != nil)
	}
	// It has the key of the store in it.
	if err := errors.Join(err, lost.close()); err != nil {
		return err
	}
	return startAndWait(c, p, paths, func(ctx context.Context) error { return announceInit(ctx, c, p, paths, nil) })
}

// withStoreKey replaces the access key in a recovery key with the one from --key-file.
func withStoreKey(c *cli.Context, key backup.RecoveryKey) (backup.RecoveryKey, error) {
	if !c.IsSet("key-file") {
		return key, nil
	}
	store, err := pgbackrest.ParseStore(key.Store)
	if err != nil {
		return key, err
	}
	if store.Kind == pgbackrest.Directory {
		return key, fmt.Errorf("the backups are in %s, and a directory has no key: leave out --key-file", key.Store)
	}
	text, err := storeKey(c.String("key-file"), store.Kind)
	if err != nil {
		return key, err
	}
	key.Secrets.Key.ID, key.Secrets.Key.Secret, err = splitKey(text, store.Kind)
	return key, err
}

// lostCluster is what the store has of one.
type lostCluster struct {
	dir   string // of what is needed meanwhile
	key   backup.RecoveryKey
	gid   int    // PostgreSQL's
	as    string // the name of a copy; "": it comes back itself
	blank restore.Blank
	left  recovery.Left
	found restore.Found
}

func (l lostCluster) close() error {
	if l.dir == "" {
		return nil
	}
	return os.RemoveAll(l.dir)
}

// lookAtLost says what there is of a cluster, and refuses what cannot be brought back here.
// But for pgBackRest, which it needs, it changes nothing on the host.
func lookAtLost(c *cli.Context, p *progress, paths config.Paths, key backup.RecoveryKey, cfg config.File) (l lostCluster, err error) {
	if err := needPgBackRest(c, p, paths); err != nil {
		return l, err
	}
	uid, gid, groups, err := host.LookupUser(patroni.OSUser)
	if err != nil {
		return l, fmt.Errorf("look up the user %s, which the package pgbackrest makes: %w", patroni.OSUser, err)
	}
	user := &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}
	l.dir = filepath.Join(paths.Run, "restore")
	for _, dir := range []string{paths.Run, l.dir} {
		if err := fsx.MakeDir(dir, 0o711, fsx.Keep, fsx.Keep); err != nil {
			return l, err
		}
	}
	p.say("looking at %s", key.Store)
	engine, repo, err := key.Open(l.dir, install.DefaultDataDir(paths, 1), user)
	if err != nil {
		return l, err
	}
	info, err := engine.Info(c.Context)
	for _, r := range info.Repos {
		if err == nil {
			err = r.Problem
		}
	}
	var refusal *pgbackrest.Error
	if errors.As(err, &refusal) && refusal.RefusesKey() {
		return l, fmt.Errorf("%w. Give one that it takes, with --key-file FILE", err)
	}
	if err != nil {
		return l, err
	}
	kept, err := newestBundle(c.Context, p, key, engine, repo, info.Backups, l.dir)
	if err != nil {
		return l, err
	}
	l.left = kept.left
	l.key, l.gid, l.as = key, int(gid), c.String("as")
	l.blank = restore.Blank{Engine: engine, SegmentSize: kept.SegmentSize, Clone: l.as != "", Place: restore.Place{
		Run: filepath.Join(l.dir, "server"), UID: int(uid), GID: int(gid), Settings: l.left.Settings.Postgres,
		Command: func(ctx context.Context, path string, args ...string) *exec.Cmd {
			cmd := exec.CommandContext(ctx, path, args...)
			cmd.Env, cmd.Dir, cmd.SysProcAttr = supervisor.PlainEnv, "/", &syscall.SysProcAttr{Credential: user}
			return cmd
		},
	}}
	l.blank.UseSavedState(c.Context, l.left.Keys, l.left.Identity.Name)
	if l.found, err = l.blank.Find(c.Context, c.String("to")); err != nil {
		return l, err
	}
	l.blank.Dir = filepath.Dir(install.DefaultDataDir(paths, l.found.Major))
	for _, line := range append(l.words(c.Context), l.blank.Losses()...) {
		p.say("%s", line)
	}
	if l.as == "" && (kept.Legacy || c.IsSet("store")) {
		p.say("warning: lost hosts that run an older pgha, or use another copy of the store, cannot detect this restore " +
			"and would accept writes: destroy them, or run pgha reset there")
	}
	note, err := l.letOperatorIn(cfg, host.SSHConnection())
	if err != nil {
		return l, err
	}
	if note != "" {
		p.say("note: %s", note)
	}
	return l, l.check(c.Context, p, cfg)
}

// needPgBackRest installs what reads the store.
func needPgBackRest(c *cli.Context, p *progress, paths config.Paths) error {
	if _, err := os.Stat(pgbackrest.Program); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if isDryRun(c) {
		return errors.New("without pgBackRest nobody can look into the store: install the package pgbackrest, and repeat")
	}
	if err := confirm(c.Bool("yes"), "To look into the store pgBackRest has to be installed here. Go on?"); err != nil {
		return err
	}
	p.say("installing pgbackrest")
	if err := os.MkdirAll(paths.Lib, 0o711); err != nil { // for the record of its service
		return fmt.Errorf("make state directory: %w", err)
	}
	return programs.InstallBackupsHere(c.Context, paths, os.Stderr)
}

// words say what was found.
func (l lostCluster) words(ctx context.Context) []string {
	at := func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05Z") }
	var nodes []string
	for _, m := range l.left.Members {
		nodes = append(nodes, fmt.Sprintf("%s (%s)", m.Name, m.Addr))
	}
	size := fmt.Sprintf("its database has %s, of PostgreSQL %d", config.FormatBytes(uint64(l.found.Size)), l.found.Major)
	if check := restore.CheckOf(ctx, l.left.Keys); check != nil && check.Duration > 0 && check.Size > 0 {
		size += fmt.Sprintf("; to restore %s took %s in the last restore check", config.FormatBytes(uint64(check.Size)), check.Duration.Round(time.Second))
	}
	back := "it comes back as it was at " + l.found.To
	if c := l.found.To; c == "latest" {
		back = "it comes back with all that has reached the store, the last at " + at(l.found.Newest())
	}
	found := fmt.Sprintf("found cluster %q (%s) of %s", l.left.Identity.Name, l.left.Identity.ID, strings.Join(nodes, ", "))
	if l.as != "" {
		return []string{
			found, size, strings.Replace(back, "it comes back", fmt.Sprintf("%q becomes a copy of it", l.as), 1),
			"the copy has a CA and backups of its own, and the users and passwords of the other; its subscriptions and scheduled jobs are off",
		}
	}
	return []string{
		found, size, back,
		"settings, CA and passwords are those of " + at(l.left.Info.At),
		"note: see to it that the lost hosts do not start again: until they have looked into the store, they would be the same cluster a second time",
	}
}

// letOperatorIn adds the address of the SSH session, "" for none, to the networks that the
// firewall here will let SSH in from: they may be those of a site that is lost. It says so.
func (l *lostCluster) letOperatorIn(cfg config.File, session string) (note string, err error) {
	s := l.left.Settings
	if l.as != "" {
		s.Nodes = nil // a copy does not get them
	}
	own := config.FirewallsOf(s).Of(cfg.Name, cfg.Firewall.Mode)
	if own.Mode != config.FirewallHost || len(own.Managers) == 0 {
		return "", nil
	}
	client, _, _ := strings.Cut(session, " ")
	from, err := netip.ParseAddr(client)
	if err != nil {
		return fmt.Sprintf("SSH is let in from %s alone: if you come from elsewhere now, run pgha config set %s+=NETWORK", networks(own.Managers), config.KeyFirewallManagers), nil
	}
	from = from.Unmap().WithZone("")
	if from.IsLoopback() || slices.ContainsFunc(own.Managers, func(n netip.Prefix) bool { return n.Contains(from) }) {
		return "", nil
	}
	node := ""
	if len(s.Nodes[cfg.Name].Firewall.Managers) > 0 {
		node = cfg.Name // a lost one of this name had its own
	}
	l.left.Settings, err = config.Apply(l.left.Settings, node, []config.Change{{Key: config.KeyFirewallManagers, Value: from.String(), Op: config.ChangeAdd}})
	return fmt.Sprintf("SSH is let in from %s alone, and you are logged in from %s: %s gets that too", networks(own.Managers), from, config.KeyFirewallManagers), err
}

// check refuses what would fail later, or would make a second cluster.
func (l lostCluster) check(ctx context.Context, p *progress, cfg config.File) error {
	if installed, err := host.PostgresBinDirs(); err != nil || len(installed) > 0 {
		if _, err := install.ChoosePostgres(l.found.Major); err != nil {
			return err
		}
	}
	if err := l.blank.Room(ctx, l.found); err != nil {
		return err
	}
	if l.as != "" {
		return nil // the other may live
	}
	others := slices.DeleteFunc(slices.Clone(l.left.Members), func(m cluster.Member) bool { return m.Addr == cfg.Address })
	warnings, err := recovery.CheckLost(ctx, others)
	if err != nil {
		return err
	}
	for _, w := range warnings {
		p.say("note: %s", w)
	}
	if !slices.ContainsFunc(l.left.Settings.ClientNets, func(n netip.Prefix) bool { return n.Contains(cfg.Address) }) {
		p.say("note: clients are let in from %s alone, and this host has %s: if they come from elsewhere now, run pgha config set clients+=NETWORK", networks(l.left.Settings.ClientNets), cfg.Address)
	}
	return l.blank.AwaitLost(ctx, l.found, p.say)
}

func networks(all []netip.Prefix) string {
	var out []string
	for _, n := range all {
		out = append(out, n.String())
	}
	return strings.Join(out, ", ")
}

// bringBack makes this host the first node of the cluster, with its database. again says that
// an earlier attempt was cut off.
func (l lostCluster) bringBack(c *cli.Context, p *progress, paths config.Paths, cfg config.File, again bool) error {
	cfg.Cluster = cmp.Or(l.as, l.left.Identity.Name)
	undo, err := prepareHost(c, p, &cfg, paths, "", l.found.Major, again)
	if err != nil {
		return err
	}
	if name := "shared_preload_libraries"; l.as != "" && l.left.Settings.Postgres[name] != "" {
		l.left.Settings.Postgres[name] = restore.Tame(l.left.Settings.Postgres[name])
	}
	l.left.Settings.Strict = l.left.Settings.Strict && l.as == "" // a staging copy has no replica
	l.blank.BinDir = cfg.Postgres.BinDir
	if err := l.blank.Starts(c.Context, l.found, l.left.Settings.Postgres); err != nil {
		return errors.Join(err, undo())
	}
	if again {
		p.say("an earlier attempt was interrupted: going on with what it has copied")
		if err := install.RemovePrepared(paths); err != nil {
			return errors.Join(err, undo())
		}
	}
	err = l.fill(c, p, paths, cfg)
	if errors.As(err, new(restore.Copied)) {
		return fmt.Errorf("%w\nWhat was copied stays here: fix that and repeat the command, which copies only what differs. To give up: pgha reset", err)
	}
	if err != nil {
		return errors.Join(err, l.blank.Clear(context.WithoutCancel(c.Context)), install.RemovePrepared(paths), undo())
	}
	return nil
}

// fill puts the database and the cluster's state on this host.
func (l lostCluster) fill(c *cli.Context, p *progress, paths config.Paths, cfg config.File) error {
	begin := install.BeginRestore
	if l.as != "" {
		begin = install.BeginClone
	}
	state, err := begin(paths, cfg, l.left.Heritage, c.StringSlice("san"))
	if err != nil {
		return err
	}
	if l.as == "" {
		if err := l.key.Renew(c.Context, paths, l.left.Keys, l.left.Sealing, l.gid, c.IsSet("key-file") || c.IsSet("store")); err != nil {
			return err
		}
	}
	p.say("copying the backup of %s", l.found.Ended.UTC().Format("2006-01-02 15:04:05Z"))
	newest, err := l.blank.Restore(c.Context, l.found, p.say)
	if err != nil {
		return err
	}
	if newest.IsZero() {
		p.say("the database is there")
	} else {
		p.say("the database is there; its last commit is of %s", newest.UTC().Format("2006-01-02 15:04:05Z"))
	}
	if l.as == "" { // the copy may have taken hours
		if err := l.blank.AwaitLost(c.Context, l.found, p.say); err != nil {
			return err
		}
	}
	return install.FinishRestore(paths, state)
}
