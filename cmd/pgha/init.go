package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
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

// nodeFlags are those that init and join share.
func nodeFlags() []cli.Flag {
	return []cli.Flag{
		dryRunFlag,
		&cli.StringFlag{Name: "name", Usage: "this node's `NAME` (a-z, 0-9, _); default: the host's name"},
		&cli.StringFlag{Name: "address", Usage: "`IP` at which the other nodes reach this one; default: that of the default route, and for join that from which the cluster is reached"},
		&cli.StringSliceFlag{Name: "san", Usage: "another `NAME` or IP that clients connect to, such as the load balancer's (repeatable)"},
		&cli.StringSliceFlag{Name: "port", Usage: "another port, as `NAME=N`; names: " + config.PortNames()},
		&cli.StringFlag{Name: "memory", Usage: "size PostgreSQL to this much memory, as `4GB`; default: all of the host's"},
		&cli.BoolFlag{Name: "no-service", Usage: "run in the foreground instead of as a systemd unit"},
		yesFlag, jsonFlag,
	}
}

func initCommand() *cli.Command {
	return &cli.Command{
		Name: "init", Category: "cluster",
		Usage: "make this host the first node of a new cluster",
		UsageText: "pgha init --clients 10.0.0.0/16   # applications connect from this network\n" +
			"pgha init --adopt /var/lib/postgresql/15/main   # with the data of the PostgreSQL that is here",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "cluster", Value: "main", Usage: "`NAME` of the cluster"},
			&cli.StringSliceFlag{Name: "clients", Usage: "`NETWORK` that applications connect from, as 10.0.0.0/16 (repeatable); default: this host's own network"},
			&cli.StringSliceFlag{Name: "probe", Usage: "`IP` from which a load balancer probes (repeatable)", Value: cli.NewStringSlice("168.63.129.16")},
			&cli.BoolFlag{Name: "async", Usage: "do not wait for the replica at each commit: faster, and the loss of the primary may lose the last commits"},
			&cli.StringFlag{Name: "profile", Value: "fast", Usage: "timers: fast, instant (hosts that never pause), steady (slow disks) or wide (distant sites)"},
			&cli.StringFlag{Name: "adopt", Usage: "take over the existing PostgreSQL data directory `DIR`"},
			&cli.StringFlag{Name: "restore", Usage: "like --restore-file, but other users may see the recovery `KEY` on the command line"},
			&cli.StringFlag{Name: "restore-file", Usage: "restore a lost cluster with the recovery key in `FILE` (- for standard input)"},
			&cli.StringFlag{Name: "store", Usage: "with --restore-file: the `STORE` to which the backups were moved or copied"},
			&cli.StringFlag{Name: "key-file", Usage: "with --restore: read the key that the backups' store takes now from `FILE`; S3's as ID:SECRET", DefaultText: "that of the recovery key"},
			&cli.StringFlag{Name: "to", Usage: "with --restore: the `TIME` to go back to, as \"2026-12-21 14:02:59+00\"", DefaultText: "the newest state"},
			&cli.StringFlag{Name: "as", Usage: "with --restore: make a copy, as a cluster `NAME` of its own beside the one that may live"},
			&cli.BoolFlag{Name: "backups", Usage: "keep backups on the data nodes' own disks as soon as there are two", DefaultText: "true, but with --adopt and --no-service"},
			&cli.BoolFlag{Name: "no-backups", Usage: "keep none until pgha backup on"},
		}, append(initSecretFlags(), nodeFlags()...)...),
		Action: func(c *cli.Context) error {
			if err := noArgs(c); err != nil {
				return err
			}
			if c.IsSet("restore") || c.IsSet("restore-file") {
				if c.IsSet("secret-file") || c.IsSet("witness-secret-file") {
					return errors.New("a secret does not go with --restore: let the others join with tokens, which it prints")
				}
				return runInitRestore(c)
			}
			if c.IsSet("to") || c.IsSet("as") || c.IsSet("key-file") {
				return errors.New("--to, --as and --key-file go with --restore KEY: a new cluster has no past")
			}
			if c.IsSet("store") {
				return errors.New("--store needs --restore-file: a new cluster gets its store with pgha backup on STORE")
			}
			offers, err := offersOf(c)
			if err != nil {
				return err
			}
			return runInit(c, founding{offers: offers, ready: func(ctx context.Context, p *progress, paths config.Paths) error {
				return announceInit(ctx, c, p, paths, offers)
			}})
		},
	}
}

// founding is what a new cluster has besides what the flags of init say.
type founding struct {
	offers   []offer         // secrets by which others may join
	settings []config.Change // of the cluster
	// ready waits until the node does its part, and tells it.
	ready func(context.Context, *progress, config.Paths) error
}

func runInit(c *cli.Context, f founding) error {
	if err := host.CheckRoot(); err != nil {
		return err
	}
	if err := claimHost(c); err != nil {
		return err
	}
	paths := config.DefaultPaths()
	if done, err := finishAgain(c, paths, func(s config.State) bool { return s.Role == cluster.RoleData && s.ClusterName == c.String("cluster") }); done {
		return err
	}
	again, err := install.CheckFresh(paths, true)
	if err != nil {
		return err
	}
	if again != nil && again.Restored {
		return fmt.Errorf("%s was interrupted on this host: finish it by running it again, or clean up with pgha reset", config.InitOrJoin(*again))
	}
	cfg, settings, err := initConfig(c)
	if err == nil {
		settings, err = withSettings(settings, f.settings, cfg.Name)
	}
	if err != nil {
		return err
	}
	adopt := c.String("adopt")
	if adopt != "" {
		if adopt, err = filepath.Abs(adopt); err != nil {
			return fmt.Errorf("resolve %s: %w", c.String("adopt"), err)
		}
	}
	p := newProgress()
	if nets := settings.ClientNets; len(nets) == 1 && nets[0].IsSingleIP() && !c.IsSet("clients") {
		p.say("note: this host's address is a network of its own (%s), and no other client is let in: pgha config set clients+=NETWORK", nets[0])
	}
	adoption, err := surveyFirst(c, p, settings.ClientNets, adopt)
	if err != nil {
		return err
	}
	undo, err := prepareHost(c, p, &cfg, paths, adopt, 0, again != nil)
	if err != nil {
		return err
	}
	if adoption == nil {
		if adoption, err = survey(c, p, cfg.Postgres.BinDir, settings.ClientNets, adopt); err != nil {
			return errors.Join(err, undo())
		}
	}
	if again != nil {
		p.say("an earlier pgha init was interrupted: starting over")
		if err := install.RemovePrepared(paths); err != nil {
			return errors.Join(err, undo())
		}
	}
	sans, err := sansOf(c)
	if err != nil {
		return errors.Join(err, undo())
	}
	p.say("making the certificate authority, certificates and secrets of cluster %q", cfg.Cluster)
	if _, err := install.PrepareInit(c.Context, paths, cfg, settings, sans, adoption, noteWishes(paths, f.offers, wantsBackups(c))); err != nil {
		return errors.Join(err, install.RemovePrepared(paths), undo())
	}
	return startAndWait(c, p, paths, func(ctx context.Context) error { return f.ready(ctx, p, paths) })
}

// surveyFirst looks at the PostgreSQL that is to be taken over before the operator is asked
// and anything is stopped for it. What runs, or lacks its programs, is surveyed later: nil.
func surveyFirst(c *cli.Context, p *progress, clients []netip.Prefix, dir string) (*install.Adoption, error) {
	if dir == "" {
		return nil, nil
	}
	info, err := install.LookAdoptable(dir)
	if err != nil {
		return nil, err
	}
	pg, err := install.ChoosePostgres(info.Major)
	switch {
	case info.Running:
		p.say("PostgreSQL runs on %s: what will not be as before is told once it is stopped", dir)
	case err == nil:
		return survey(c, p, pg.BinDir, clients, dir)
	}
	return nil, nil
}

// survey looks at the PostgreSQL that is to be taken over, and tells what will not be
// as before; nil where there is none.
func survey(c *cli.Context, p *progress, binDir string, clients []netip.Prefix, dir string) (*install.Adoption, error) {
	if dir == "" {
		return nil, nil
	}
	p.say("looking at the database of %s", dir)
	a, err := install.Survey(c.Context, binDir, dir)
	if err != nil {
		return nil, err
	}
	for _, note := range a.Notes(clients) {
		p.say("note: %s", note)
	}
	return a, nil
}

// initConfig makes the node's configuration and the cluster's settings of the
// flags.
func initConfig(c *cli.Context) (config.File, cluster.Settings, error) {
	settings := cluster.Settings{Async: c.Bool("async"), Profile: c.String("profile")}
	if err := cluster.ValidateName("cluster name", c.String("cluster")); err != nil {
		return config.File{}, settings, fmt.Errorf("--cluster: %w", err)
	}
	cfg, err := nodeConfig(c, cluster.RoleData)
	if err != nil {
		return cfg, settings, err
	}
	cfg.Cluster = c.String("cluster")
	for _, s := range c.StringSlice("clients") {
		net, err := netip.ParsePrefix(s)
		if err != nil {
			return cfg, settings, fmt.Errorf("--clients %q is not a network: write it as 10.0.0.0/16", s)
		}
		settings.ClientNets = append(settings.ClientNets, net.Masked())
	}
	if len(settings.ClientNets) == 0 {
		net, err := host.NetworkOf(cfg.Address)
		if err != nil {
			return cfg, settings, err
		}
		settings.ClientNets = []netip.Prefix{net}
	}
	for _, s := range c.StringSlice("probe") {
		a, err := netip.ParseAddr(s)
		if err != nil {
			return cfg, settings, fmt.Errorf("--probe %q is not an IP address", s)
		}
		settings.ProbeAddrs = append(settings.ProbeAddrs, a)
	}
	if err := settings.Validate(); err != nil {
		return cfg, settings, err
	}
	return cfg, settings, nil
}

// claimHost refuses a host on which no unit can be made, before anything is changed there.
// One command at a time makes it a node, up to the start of its unit: automation repeats one
// that it has given up, while that goes on.
func claimHost(c *cli.Context) error {
	switch {
	case c.Bool("no-service"): // it is a node for as long as the command runs
		return nil
	case !systemd.Available():
		return errors.New("this host was not booted with systemd: run it in the foreground with --no-service, and have pgha run started at each boot")
	case isDryRun(c) || unclaimHost != nil:
		return nil
	}
	var err error
	unclaimHost, err = config.LockSetup(c.Context, config.DefaultPaths(), func() {
		newProgress().say("another pgha makes this host a node: waiting for it")
	})
	return err
}

// unclaimHost lets the next command go on; nil: this process has not claimed the host.
var unclaimHost func()

// nodeConfig makes a node's configuration of the flags that init and join share.
func nodeConfig(c *cli.Context, role cluster.NodeRole) (config.File, error) {
	cfg := config.Default()
	cfg.Role, cfg.Name = role, c.String("name")
	if cfg.Name == "" {
		name, err := os.Hostname()
		if err != nil {
			return cfg, fmt.Errorf("read host name: %w", err)
		}
		cfg.Name = config.NodeName(name)
	}
	if err := cluster.ValidateNodeName(cfg.Name); err != nil {
		return cfg, fmt.Errorf("%w (choose one with --name)", err)
	}
	var err error
	if s := c.String("address"); s != "" {
		if cfg.Address, err = netip.ParseAddr(s); err != nil {
			return cfg, fmt.Errorf("--address %q is not an IP address", s)
		}
	} else if cfg.Address, err = host.DefaultAddress(); err != nil {
		return cfg, fmt.Errorf("%w (choose one with --address)", err)
	}
	if s := c.String("memory"); s != "" {
		if _, err := config.ParseBytes(s); err != nil {
			return cfg, fmt.Errorf("--memory: %w", err)
		}
		cfg.Postgres.Memory = s
	}
	for _, s := range c.StringSlice("port") {
		if err := cfg.SetPort(s); err != nil {
			return cfg, fmt.Errorf("--port %s: %w", s, err)
		}
	}
	if err := cfg.Validate(); err != nil {
		return cfg, err
	}
	if _, err := sansOf(c); err != nil {
		return cfg, err
	}
	return cfg, install.CheckAddress(cfg)
}

// sansOf are the names of this node beside its own: those that are given, and the host's, by
// which clients know it. A node's name has no hyphen and no domain.
func sansOf(c *cli.Context) ([]string, error) {
	var out []string
	add := func(s string) {
		if !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	for _, s := range c.StringSlice("san") {
		name, err := cluster.ParseSAN(s)
		if err != nil {
			return nil, fmt.Errorf("--san: %w", err)
		}
		add(name)
	}
	// One that is no name is nobody's way here.
	if full, err := cluster.ParseSAN(hostname()); err == nil && !strings.HasPrefix(full, "localhost") {
		short, _, _ := strings.Cut(full, ".")
		add(short)
		add(full)
	}
	return out, nil
}

// prepareHost installs what is missing, stops what would compete and checks
// that the node's ports and directories are free. It asks once, for all of it.
// The function it returns puts the distribution's services back.
func prepareHost(c *cli.Context, p *progress, cfg *config.File, paths config.Paths, adopt string, major int, again bool) (undo func() error, err error) {
	undo = func() error { return nil }
	if err := install.CheckDisk(paths, *cfg); err != nil {
		return undo, err
	}
	if err := install.CheckNoUserData(c.Context, cfg.Role, adopt); err != nil {
		return undo, err
	}
	missing := install.MissingPackages(cfg.Role, major)
	if isDryRun(c) {
		err := tellPlan(c, api.Plan{Title: "Make this host a node", Steps: strings.Split(strings.TrimSpace(plan(c.Context, cfg, missing, major)), "\n")})
		return undo, cmp.Or(err, errDryRun)
	}
	if err := confirm(c.Bool("yes"), plan(c.Context, cfg, missing, major)+"Go on?"); err != nil {
		if len(missing) > 0 {
			err = fmt.Errorf("%s must be installed: %w", packageNames(missing), err)
		}
		return undo, err
	}
	if !c.Bool("no-service") { // before anything else: where it cannot be, no unit can
		if _, err := settledProgram(p); err != nil {
			return undo, err
		}
	}
	if len(missing) > 0 {
		p.say("installing %s", packageNames(missing))
		if err := host.InstallPackages(c.Context, missing, os.Stderr); err != nil {
			return undo, err
		}
	}
	if err := install.CheckNoUserData(c.Context, cfg.Role, adopt); err != nil { // again: the prompt and apt can take minutes
		return undo, err
	}
	if undo, err = quiesce(c.Context, p, paths, cfg.Role); err != nil {
		return undo, err
	}
	if err := checkHost(c.Context, cfg, paths, adopt, major, again); err != nil {
		return undo, errors.Join(err, undo())
	}
	return undo, nil
}

func plan(ctx context.Context, cfg *config.File, missing []host.Package, major int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "This makes %s the %s node %q (address %s).\n", hostname(), cfg.Role, cfg.Name, cfg.Address)
	if len(missing) > 0 {
		fmt.Fprintf(&b, "It installs %s with the distribution's package manager.\n", packageNames(missing))
		if former := host.FormerRelease(ctx, major); former != "" && cfg.Role == cluster.RoleData {
			fmt.Fprintf(&b, "The cluster runs PostgreSQL %d, which is of %s: it adds that to apt's sources, for what no other source has.\n", major, former)
		}
	}
	if cfg.Role == cluster.RoleData {
		b.WriteString("It stops and disables the distribution's own postgresql, patroni, haproxy and etcd services.\n")
	}
	return b.String()
}

func packageNames(pkgs []host.Package) string {
	var names []string
	for _, p := range pkgs {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

func hostname() string {
	name, err := os.Hostname()
	if err != nil {
		return "this host"
	}
	return name
}

// quiesce stops and disables the distribution's services, and returns how to
// put them back.
func quiesce(ctx context.Context, p *progress, paths config.Paths, role cluster.NodeRole) (func() error, error) {
	undo := func() error { return nil }
	if !systemd.Available() {
		return undo, nil
	}
	patterns := systemd.CompetingUnits()
	if role == cluster.RoleWitness {
		patterns = systemd.CompetingWitnessUnits()
	}
	// On a fresh host nothing has made the directory of the record yet.
	if err := os.MkdirAll(paths.Lib, 0o711); err != nil {
		return undo, fmt.Errorf("make state directory: %w", err)
	}
	changes, err := systemd.Quiesce(ctx, paths.Units(), patterns...)
	undo = func() error {
		err := systemd.Restore(context.WithoutCancel(ctx), paths.Units())
		_ = os.Remove(paths.Lib) // fails, and stays, if there is anything in it
		return err
	}
	if err != nil {
		return undo, errors.Join(err, undo())
	}
	for _, ch := range changes {
		if ch.WasActive {
			p.say("stopped and disabled %s", ch.Unit)
		} else {
			p.say("disabled %s", ch.Unit)
		}
	}
	return undo, nil
}

// checkHost looks for everything that would keep the node from starting. major
// is the version of PostgreSQL that the cluster runs, 0 if there is none yet.
func checkHost(ctx context.Context, cfg *config.File, paths config.Paths, adopt string, major int, again bool) error {
	if cfg.Role == cluster.RoleData {
		if adopt != "" {
			info, err := install.CheckAdoptable(adopt)
			if err != nil {
				return err
			}
			major = info.Major
		}
		pg, err := install.ChoosePostgres(major)
		if err != nil {
			return err
		}
		founded := 0
		if major == 0 || adopt != "" {
			founded = pg.Major
		}
		if err := install.CheckPatroni(ctx, founded); err != nil {
			return err
		}
		cfg.Postgres.BinDir, cfg.Postgres.DataDir = pg.BinDir, install.DefaultDataDir(paths, pg.Major)
		if adopt != "" {
			cfg.Postgres.DataDir, cfg.Postgres.Environment = adopt, install.Environment(adopt)
		} else if err := install.CheckDataDir(cfg.Postgres.DataDir); err != nil && !again {
			return err
		}
	}
	if err := install.CheckPorts(*cfg); err != nil {
		return err
	}
	return install.CheckDisk(paths, *cfg)
}

// startAndWait starts the node, as a unit or in this process, and runs ready
// beside it. In the foreground it goes on until the process is asked to stop.
func startAndWait(c *cli.Context, p *progress, paths config.Paths, ready func(context.Context) error) error {
	if !c.Bool("no-service") {
		bin, err := settledProgram(p)
		if err != nil {
			return err
		}
		p.say("installing and starting pgha.service")
		cfg, err := config.Load(paths.Config())
		if err != nil {
			return err
		}
		if err := systemd.Install(c.Context, install.UnitOf(paths, cfg, bin)); err != nil {
			return err
		}
		if err := systemd.InstallFirewall(c.Context, bin, paths.FirewallBoot()); err != nil {
			return err
		}
		if err := systemd.Start(c.Context); err != nil {
			return err
		}
		unclaimHost() // whoever comes next finds a node
		return ready(c.Context)
	}
	ctx, cancel := context.WithCancelCause(c.Context)
	defer cancel(nil)
	ran := make(chan error, 1)
	go func() {
		err := runNode(ctx, paths, io.Discard) // progress is on the terminal, the log in its file
		ran <- err
		cancel(err)
	}()
	if err := ready(ctx); err != nil {
		if cause := context.Cause(ctx); c.Context.Err() == nil && ctx.Err() != nil && cause != nil {
			return cause // the daemon itself has failed
		}
		if c.Context.Err() == nil {
			// The node may well come up later: it stays, as a unit would.
			fmt.Fprintln(os.Stderr, "pgha: "+err.Error())
		}
	}
	return <-ran
}

// waitWritable waits until clients can write on a new cluster's first node.
func waitWritable(ctx context.Context, p *progress, paths config.Paths) (api.Status, error) {
	return waitStatus(ctx, p, paths, 10*time.Minute, writable)
}

// writable says whether clients can write on the asked node, or what that waits for.
func writable(s api.Status) (ok bool, missing string) {
	missing = strings.Join(s.Problems, "; ")
	if s.Leader == "" || s.Leader != s.SeenBy {
		return false, firstOf(missing, s.Waiting, selfState(s), s.Verdict)
	}
	// Its kernel lets clients through a moment after it has become the primary.
	return s.Gate != nil && s.Gate.Open && s.Gate.Owner == s.Leader, firstOf(missing, "the gate to open")
}

// announceInit waits until clients can write, then tells what comes next.
func announceInit(ctx context.Context, c *cli.Context, p *progress, paths config.Paths, offers []offer) error {
	s, err := waitWritable(ctx, p, paths)
	if err != nil {
		return err
	}
	data, err := invite(ctx, paths, offers, cluster.RoleData)
	if err != nil {
		return err
	}
	witness, err := invite(ctx, paths, offers, cluster.RoleWitness)
	if err != nil {
		return err
	}
	p.say("PostgreSQL accepts writes")
	if c.Bool("json") {
		a := answerOf(paths, s, true)
		a.Join, a.Witness = data.token, witness.token
		return printJSON(os.Stdout, a)
	}
	fmt.Printf(`
Cluster %q runs: node %s accepts writes on %s, over TLS only.

On the second VM:        %s

On a small third VM:     %s

Each token works once, until %s. The CA for clients (sslrootcert) is %s.
`, s.Cluster, s.SeenBy, strings.Join(s.ReadWrite, ", "), data.command, witness.command, data.expires.Local().Format("2006-01-02 15:04"), config.CAPath(paths))
	if state, err := config.LoadState(paths); err == nil && state.Restored {
		fmt.Println("Databases, users and passwords are restored. Connect clients to the address above.")
	} else {
		fmt.Println("Make a user and a database for your application: pgha user create app, pgha db create --owner app app")
	}
	fmt.Print(backupsToCome(paths))
	return nil
}

// self is the asked node as its status has it; without a name: it is not in there yet.
func self(s api.Status) api.MemberStatus {
	for _, m := range s.Members {
		if m.Name == s.SeenBy {
			return m
		}
	}
	return api.MemberStatus{}
}

func selfState(s api.Status) string {
	m := self(s)
	if m.State == "" {
		return ""
	}
	return "PostgreSQL: " + firstOf(m.StartFailure, m.State)
}

func firstOf(texts ...string) string {
	for _, t := range texts {
		if t != "" {
			return t
		}
	}
	return ""
}
