package main

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/setup"
)

func initCommand() *cli.Command {
	return &cli.Command{
		Name:        "init",
		Usage:       "create a new cluster with this host as the first node",
		Description: "A first cluster needs no option. The command shows its plan, and asks before it changes anything.",
		UsageText: "pgha init\n" +
			"pgha init --clients 10.0.0.0/16   # applications connect from this network\n" +
			"pgha init --adopt /var/lib/postgresql/15/main   # keep an existing database",
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "cluster", Value: "main", Usage: "`NAME` of the cluster"},
			&cli.StringFlag{Name: "postgres", Usage: "PostgreSQL's major `VERSION`, such as 17, from the distribution or else from PGDG",
				DefaultText: "the newest installed version, or the distribution's"},
			&cli.StringSliceFlag{Name: "clients", Usage: "`NETWORK` that applications connect from, " +
				"such as 10.0.0.0/16 (repeatable); default: this host's own network"},
			&cli.StringSliceFlag{Name: "probe", Usage: "`IP` from which a load balancer probes (repeatable)",
				Value: cli.NewStringSlice(setup.DefaultProbe)},
			&cli.StringFlag{Name: "floating", Usage: "a free `IP` in the data nodes' network that follows the primary"},
			&cli.BoolFlag{Name: "async", Usage: "use asynchronous replication: faster, but a failover may lose the last commits"},
			&cli.StringFlag{Name: "profile", Value: setup.DefaultProfile,
				Usage: "timers: fast, instant (hosts that never pause), steady (slow disks) or wide (distant sites)"},
			&cli.StringFlag{Name: "adopt", Usage: "take over the existing PostgreSQL data directory `DIR`"},
			&cli.BoolFlag{Name: "backups", Usage: "keep backups on the data nodes' own disks as soon as there are two",
				DefaultText: "true, except with --adopt or --no-service"},
			&cli.BoolFlag{Name: "no-backups", Usage: "disable backups until pgha backup on"},
		}, nodeFlags(), initSecretFlags(), initRestoreFlags()),
		Action: setupAction(runInit, printInit),
	}
}

func initSecretFlags() []cli.Flag {
	const category = "To let hosts join without tokens:"
	return []cli.Flag{
		&cli.StringFlag{Name: "secret-file", Category: category,
			Usage: "let data nodes join with the shared secret in `FILE` (pgha token generate)"},
		&cli.StringFlag{Name: "witness-secret-file", Category: category,
			Usage: "let a witness join with the shared secret in `FILE`, which must differ from the data nodes' secret"},
		&cli.DurationFlag{Name: "secret-ttl", Category: category, Value: cluster.DefaultTokenTTL,
			Usage: "how long these secrets are valid, such as 30m or 24h"},
	}
}

func runInit(c *cli.Context, s *setup.Setup) error {
	if c.IsSet("postgres") && (c.IsSet("adopt") || c.IsSet("restore") || c.IsSet("restore-file")) {
		return errors.New("--postgres cannot be used with --adopt or a restore, which install the version of the existing data: omit it")
	}
	if c.IsSet("restore") || c.IsSet("restore-file") {
		if c.IsSet("secret-file") || c.IsSet("witness-secret-file") {
			return errors.New("a secret cannot be used with --restore: join the other hosts with the tokens that the restore prints")
		}
		return runInitRestore(c, s)
	}
	if c.IsSet("to") || c.IsSet("as") || c.IsSet("key-file") {
		return errors.New("--to, --as and --key-file require --restore-file: a new cluster has no backups")
	}
	if c.IsSet("identity") || c.IsSet("client-id") || c.IsSet(hostKeyFlag) {
		return errors.New("--host-key, --identity and --client-id need --restore-file: for a new cluster, pass them to pgha backup on STORE")
	}
	if c.IsSet("store") {
		return errors.New("--store needs --restore-file: set a new cluster's backup repository with pgha backup on STORE")
	}
	if c.IsSet("store-time") {
		return errors.New("--store-time needs --restore-file: a new cluster has no backups")
	}
	o := initOptions(c)
	if c.IsSet("postgres") {
		var err error
		o.Postgres, err = patroni.ParsePostgresVersion(c.String("postgres"))
		if err != nil {
			return fmt.Errorf("--postgres: %w", err)
		}
	}
	return s.Init(c.Context, o)
}

func initOptions(c *cli.Context) setup.InitOptions {
	o := setup.InitOptions{
		NodeOptions: nodeOptions(c), Cluster: c.String("cluster"), Profile: c.String("profile"), Async: c.Bool("async"),
		Clients: c.StringSlice("clients"), Probes: c.StringSlice("probe"), Adopt: c.String("adopt"), Floating: c.String("floating"),
		SecretFile: c.String("secret-file"), WitnessSecretFile: c.String("witness-secret-file"), SecretTTL: c.Duration("secret-ttl"),
	}
	if c.Bool("no-backups") || c.IsSet("backups") {
		backups := c.Bool("backups") && !c.Bool("no-backups")
		o.Backups = &backups
	}
	return o
}

// printInit prints the new cluster's address and the operator's next steps.
func printInit(c *cli.Context, r setup.Result) error {
	if c.Bool("json") {
		return outputJSON(c, r)
	}
	state, _ := config.LoadState(config.DefaultPaths()) // the next command reports a damaged state
	printFirstNode(c.App.Writer, r)
	if state.Restored {
		printRestoredHints(c, r, state)
	}
	if isVerbose(c) {
		printNewClusterHints(c, r, state)
	}
	return nil
}

// printFirstNode says how far the set-up is, and names the commands for the next hosts.
func printFirstNode(w io.Writer, r setup.Result) {
	say(w, "\n%s accepts writes: 1 of %d hosts is set up, so there is no failover yet.", r.Node, completeCluster)
	say(w, "\nOn the second host, run:\n\n%s%s", verbatimIndent, r.JoinCommand)
	say(w, "\nOn a small third host, which only votes, run:\n\n%s%s", verbatimIndent, r.WitnessCommand)
	say(w, "\nEach command works once, until %s.", r.Expires.Local().Format("2006-01-02 15:04"))
}

func printRestoredHints(c *cli.Context, r setup.Result, state config.State) {
	w := c.App.Writer
	say(w, "Databases, users and passwords are restored. Connect clients to %s.", api.OrList(r.ReadWrite))
	switch {
	case state.Adopted != "": // a copy made with --as adopts the restored data as a new cluster
		say(w, "The staging cluster's CA for clients (sslrootcert) is %s.", r.CA)
	case c.IsSet("store-time"):
		say(w, "A full backup to a new repository starts automatically. Save its recovery key: pgha backup key")
	default:
		say(w, "A full backup to the same repository starts automatically: pgha backup")
	}
}

// printNewClusterHints prints what the later steps of the set-up say too, when it is needed.
func printNewClusterHints(c *cli.Context, r setup.Result, state config.State) {
	w := c.App.Writer
	say(w, "The cluster %q accepts clients on %s, over TLS only. Their CA (sslrootcert) is %s.", r.Cluster, api.OrList(r.ReadWrite), r.CA)
	if !hasOneAddress(r.Status, state, c.IsSet("san")) {
		say(w, "Give applications one address, with which every driver follows a failover: pgha config set floating=IP")
		say(w, "In a cloud, use a load balancer instead: pgha help load-balancer")
	}
	if state.Backups {
		say(w, "Backups to both nodes' disks start automatically when the second host has joined: pgha backup")
	}
	say(w, "Instead of sudo -u postgres psql, systemctl status postgresql and patronictl list, use pgha psql and pgha status.")
}

// hasOneAddress reports whether a new or restored cluster has a floating address or the name of a load balancer. Such a name comes
// from --san or from the cluster's settings. state.SANs does not show it, because that list also has the host's own name.
func hasOneAddress(s api.Status, state config.State, hasSANFlag bool) bool {
	hasSANSetting := state.Settings != nil && len(state.Settings.SANs) > 0
	return len(s.Floating) > 0 || hasSANFlag || hasSANSetting
}
