package setup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"pgha/internal/host/floatip"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/ops/settings"
	"pgha/internal/pg/pgbouncer"
	"pgha/internal/pg/postgres"
)

// Defaults for a new cluster.
const (
	DefaultProfile = "fast"
	DefaultProbe   = "168.63.129.16" // the source address of Azure Load Balancer's health probes
)

// InitOptions are the flags of pgha init.
type InitOptions struct {
	NodeOptions
	Cluster, Profile string
	Clients, Probes  []string
	Async            bool
	Floating         string
	Postgres         int    // the major version; 0 selects the host's default
	Adopt            string // an existing data directory
	Backups          *bool  // nil selects the default
	// Hosts that have the secret from one of these files may join within SecretTTL.
	SecretFile, WitnessSecretFile string
	SecretTTL                     time.Duration

	settings []config.Change // from the cluster file of Up
}

// Init makes this host the first node of a new cluster.
func (s *Setup) Init(ctx context.Context, o InitOptions) error {
	secrets, err := s.readJoinSecrets(o)
	if err != nil {
		return err
	}
	if err := s.Lock(ctx); err != nil {
		return err
	}
	return s.createCluster(ctx, o, secrets, s.reportNewCluster(secrets))
}

// createCluster prepares the host, writes the state of a new cluster, and starts its first node.
func (s *Setup) createCluster(ctx context.Context, o InitOptions, secrets []joinSecret, report reportFunc) error {
	matches := func(st config.State) bool { return st.Role == cluster.RoleData && st.ClusterName == o.Cluster }
	if done, err := s.repeatIfNode(ctx, o.Name, matches); done {
		return err
	}
	interrupted, err := install.CheckFresh(s.Paths, true)
	if err != nil {
		return err
	}
	if interrupted != nil && interrupted.Restored {
		return fmt.Errorf("%s was interrupted on this host: finish it by running it again, or clean up with pgha reset",
			config.SetupCommand(*interrupted))
	}
	if err := s.sys.checkSystem(ctx, cluster.RoleData); err != nil {
		return err
	}
	cfg, settings, err := s.clusterConfig(o)
	if err != nil {
		return err
	}
	if err := s.checkFloating(ctx, cfg, settings.Floating); err != nil {
		return err
	}
	adopt := o.Adopt
	if adopt != "" {
		if adopt, err = filepath.Abs(adopt); err != nil {
			return fmt.Errorf("resolve %s: %w", o.Adopt, err)
		}
		info, err := install.PrecheckAdoptable(adopt)
		if err != nil {
			return err
		}
		o.Postgres = info.Major
	}
	if nets := settings.ClientNets; len(nets) == 1 && nets[0].IsSingleIP() && len(o.Clients) == 0 {
		s.Progress("note: this host's network has a single address (%s), and no other client can connect: "+
			"pgha config set clients+=NETWORK", nets[0])
	}
	s.notePooler(ctx, settings)
	s.noteClock(time.Now())
	sans, err := o.certificateNames()
	if err != nil {
		return err
	}
	old := adoptedServer{setup: s, dir: adopt, to: install.Destination{Node: cfg, Settings: settings, Names: sans}}
	adoption, err := old.preview(ctx)
	if err != nil {
		return err
	}
	if err := s.prepareHost(ctx, &cfg, dataSource{adopt: adopt, major: o.Postgres, create: true, resume: interrupted != nil}); err != nil {
		return err
	}
	s.noteEndOfLife(cfg.PGMajor(), time.Now())
	if adoption == nil {
		if adoption, err = old.plan(ctx, cfg.Postgres.BinDir); err != nil {
			return errors.Join(err, s.restoreServices(ctx))
		}
	}
	if interrupted != nil {
		s.Progress("an earlier pgha init was interrupted: starting over")
		if err := install.RemovePrepared(s.Paths); err != nil {
			return errors.Join(err, s.restoreServices(ctx))
		}
	}
	s.Progress("creating the CA, certificates and secrets of cluster %q", cfg.Cluster)
	record := recordBootstrap(s.Paths, secrets, o.wantsBackups(s.Foreground != nil))
	if _, err := s.sys.prepareInit(ctx, s.Paths, cfg, settings, sans, adoption, record); err != nil {
		return errors.Join(err, install.RemovePrepared(s.Paths), s.restoreServices(ctx))
	}
	return s.startNode(ctx, s.waitWritable, report)
}

// noteClock warns of a clock that may be wrong. The first node has no other to compare it with.
func (s *Setup) noteClock(now time.Time) {
	if s.sys.clockUnsynced() {
		s.Progress("note: no time service has synchronized this host's clock, which shows %s UTC and dates certificates and backups: "+
			"check timedatectl, or apt install chrony", now.UTC().Format("2006-01-02 15:04"))
	}
}

// noteEndOfLife reports a version of PostgreSQL that the new cluster cannot keep for long.
func (s *Setup) noteEndOfLife(major int, now time.Time) {
	if notice := postgres.EndOfLifeNotice(major, now); notice != "" {
		s.Progress("note: %s; to plan a major upgrade: pgha help upgrade-postgres", notice)
	}
}

// notePooler reports what applications must change if the new cluster starts with transaction pooling.
func (s *Setup) notePooler(ctx context.Context, initial cluster.Settings) {
	if initial.Pooler != string(pgbouncer.Transaction) {
		return
	}
	notes := settings.TransactionPoolingNotes(programs.ExpectedPoolerVersion(ctx))
	for _, note := range append(notes, settings.PoolResetWarnings(cluster.Settings{}, initial)...) {
		s.Progress("note: %s", note)
	}
}

// wantsBackups reports whether the new cluster starts backups automatically. By default it does not for an adopted database, which
// may have other backups, nor in the foreground, where the disk may belong to a disposable container.
func (o InitOptions) wantsBackups(foreground bool) bool {
	if o.Backups != nil {
		return *o.Backups
	}
	return !foreground && o.Adopt == ""
}

// clusterConfig validates the options and returns the node's configuration and the cluster's settings.
func (s *Setup) clusterConfig(o InitOptions) (config.File, cluster.Settings, error) {
	settings := cluster.Settings{Async: o.Async, Profile: o.Profile, Bypass: true}
	if err := cluster.ValidateName("cluster name", o.Cluster); err != nil {
		return config.File{}, settings, fmt.Errorf("--cluster: %w", err)
	}
	cfg, err := s.nodeConfig(o.NodeOptions, cluster.RoleData)
	if err != nil {
		return cfg, settings, err
	}
	cfg.Cluster = o.Cluster
	for _, text := range o.Clients {
		net, err := config.ParseClientNetwork(text)
		if err != nil {
			return cfg, settings, fmt.Errorf("--clients %q is not a network: write it as 10.0.0.0/16", text)
		}
		settings.ClientNets = append(settings.ClientNets, net.Masked())
	}
	if len(settings.ClientNets) == 0 {
		net, err := s.sys.networkOf(cfg.Address)
		if err != nil {
			return cfg, settings, err
		}
		settings.ClientNets = []netip.Prefix{net}
	}
	for _, text := range o.Probes {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return cfg, settings, fmt.Errorf("--probe %q is not an IP address", text)
		}
		settings.ProbeAddrs = append(settings.ProbeAddrs, a)
	}
	if err := settings.Validate(); err != nil {
		return cfg, settings, err
	}
	if o.Floating != "" {
		o.settings = append(o.settings, config.Change{Key: "floating", Value: o.Floating})
	}
	changed, err := config.Apply(settings, "", o.settings)
	if err == nil {
		err = config.CheckLockoutRisk(settings, changed, []string{cfg.Name})
	}
	if err == nil {
		err = config.CheckNewValues(settings, changed)
	}
	return cfg, changed, err
}

// checkFloating refuses floating addresses unless the first node can hold one of them.
func (s *Setup) checkFloating(ctx context.Context, cfg config.File, floating []netip.Addr) error {
	b, err := floatip.Check(ctx, floating, nil, cfg.Address, s.Paths.FloatingHook())
	if err == nil && len(floating) > 0 && !b.Addr.IsValid() {
		return fmt.Errorf("this host is not in the network of the floating address %s: see pgha help floating-ip", floating[0])
	}
	return err
}

// reportNewCluster returns a reportFunc that adds the join commands for the other hosts to the result.
func (s *Setup) reportNewCluster(secrets []joinSecret) reportFunc {
	return func(ctx context.Context, r Result) error {
		data, err := s.invite(ctx, secrets, cluster.RoleData)
		if err != nil {
			return err
		}
		witness, err := s.invite(ctx, secrets, cluster.RoleWitness)
		if err != nil {
			return err
		}
		s.Progress("PostgreSQL accepts writes")
		r.JoinToken, r.JoinCommand, r.Expires = data.token, data.command, data.expires
		r.WitnessToken, r.WitnessCommand = witness.token, witness.command
		return s.Ready(r)
	}
}
