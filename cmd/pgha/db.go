package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/pg/drivers"
	"pgha/internal/pg/sqladmin"
)

func dbCommand() *cli.Command {
	return &cli.Command{
		Name: "db", Usage: "create, list and drop databases, and print connection strings",
		Subcommands: []*cli.Command{
			dbCreateCommand(),
			{
				Name: "url", ArgsUsage: "NAME", Usage: "print the connection settings for a database",
				Action: withArg(nameArg, showConnStrings),
				UsageText: "pgha db url shop\n" +
					"pgha db url --client django shop\n" +
					"pgha db url --client installer shop",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "client", Usage: "print a configuration for `CLIENT`: " + strings.Join(drivers.Names(), ", ")},
					&cli.StringFlag{Name: "host", Usage: "connect through the load balancer `HOST`",
						DefaultText: "the floating address, or the data nodes"},
					&cli.StringFlag{Name: "user", Usage: "connect as `USER`; a read-only user gets the read-only port",
						DefaultText: "the database's owner"},
					&cli.BoolFlag{Name: "batch", Usage: "print settings for batch jobs, whose large sends may wait for a lock"},
					&cli.DurationFlag{Name: "reply-timeout", DefaultText: "no limit",
						Usage: "give up after `DURATION` without a reply, if the client's host cannot have the printed sysctls"},
					jsonFlag, verboseFlag,
				},
			},
			{Name: "drop", ArgsUsage: "NAME", Usage: "create a restore point, then delete a database and terminate its sessions",
				Flags: operationFlags, Action: withArg(nameArg, dropDatabase)},
			{Name: "list", Usage: "list the databases", Flags: []cli.Flag{jsonFlag},
				Action: queryAction((*api.Local).Databases, printDatabases)},
			extensionCommand(),
		},
	}
}

func dropDatabase(c *cli.Context, name string) error {
	return confirmAndPrint(c, api.OpDatabaseDrop, api.DatabaseRequest{Name: name}, func(w io.Writer, d api.DatabaseDrop) {
		if len(d.Undo) > 0 {
			say(w, "\nTo bring it back while the backups reach that far, run as root on a data node:\n\n    %s",
				strings.Join(d.Undo, "\n    "))
			say(w, "\nThe restore runs functions of the database's users as the superuser: use it only if you trust them.")
		}
	})
}

func showConnStrings(c *cli.Context, name string) error {
	client, err := drivers.Find(cmp.Or(c.String("client"), "libpq"))
	if err != nil {
		return err
	}
	variant := drivers.Variant{Batch: c.Bool("batch"), ReplyTimeout: c.Duration("reply-timeout")}
	if err := client.CheckVariant(variant); err != nil {
		return err
	}
	databases, err := localClient().Databases(c.Context)
	if err != nil {
		return err
	}
	users, err := localClient().Users(c.Context)
	if err != nil {
		return err
	}
	user, err := findLogin(databases, users, name, c.String("user"))
	if err != nil {
		return err
	}
	target, err := fetchTarget(c.Context, login{user: user.Name, database: name, readOnly: user.ReadOnly, host: c.String("host")})
	target.Variant = variant
	switch {
	case err != nil:
		return err
	case c.Bool("json"):
		urls, urlsErr := target.URLs()
		configuration, configureErr := client.Configure(target)
		if err := errors.Join(urlsErr, configureErr); err != nil {
			return err
		}
		return outputJSON(c, struct {
			drivers.URLs
			Client drivers.Configuration `json:"client"`
		}{urls, configuration})
	case c.IsSet("client"):
		return printClient(c.App.Writer, client, target)
	}
	hasWarnings := target.Pooled || variant != drivers.Variant{}
	return printFirstConnection(c.App.Writer, target, "", isVerbose(c) || hasWarnings)
}

// findLogin returns the named application user, by default the owner of database. One without a login yields a login that acts as it.
func findLogin(databases []sqladmin.Database, users []sqladmin.User, database, name string) (sqladmin.User, error) {
	i := slices.IndexFunc(databases, func(d sqladmin.Database) bool { return d.Name == database })
	if i < 0 {
		return sqladmin.User{}, fmt.Errorf("database %q does not exist: see pgha db list", database)
	}
	name = cmp.Or(name, databases[i].Owner)
	retired := slices.ContainsFunc(users, func(u sqladmin.User) bool { return u.Name == name && u.NoLogin })
	for _, u := range users {
		if !u.Own && (u.Name == name && !retired || u.ActsAs == name && retired) {
			return u, nil
		}
	}
	return sqladmin.User{}, fmt.Errorf("the role %q is not an application user: choose one with --user (see pgha user list)", name)
}

// ifMissingFlag makes a create command idempotent, for automation.
var ifMissingFlag = &cli.BoolFlag{Name: "if-missing", Usage: "succeed without changes if NAME already exists"}

// skipIfExists reports whether --if-missing is set and the database or user exists. If so, it prints the command's result.
func skipIfExists(c *cli.Context, kind, name string) (exists bool, err error) {
	if !c.Bool(ifMissingFlag.Name) {
		return false, nil
	}
	local := localClient()
	if kind == "database" {
		all, listErr := local.Databases(c.Context)
		exists, err = slices.ContainsFunc(all, func(d sqladmin.Database) bool { return d.Name == name && !d.Invalid }), listErr
	} else {
		all, listErr := local.Users(c.Context)
		exists, err = slices.ContainsFunc(all, func(u sqladmin.User) bool { return u.Name == name }), listErr
	}
	if err != nil || !exists {
		return false, err
	}
	return true, outputResult(c, map[string]any{kind: name, "changed": false}, "The %s %s already exists.\n", kind, name)
}

// nameArg returns a command's single NAME argument.
func nameArg(c *cli.Context) (string, error) {
	if c.NArg() != 1 || strings.HasPrefix(c.Args().First(), "-") {
		return "", fmt.Errorf("%s needs one NAME: see %s --help", commandName(c), c.Command.HelpName)
	}
	return c.Args().First(), nil
}

func checkedNameArg(check func(string) error) func(*cli.Context) (string, error) {
	return func(c *cli.Context) (string, error) {
		name, err := nameArg(c)
		return name, cmp.Or(err, check(name))
	}
}

func printDatabases(w io.Writer, list []sqladmin.Database) error {
	t := newTable(w)
	fmt.Fprintln(t, "DATABASE\tOWNER\tSIZE\tSESSIONS\tACCESS")
	for _, d := range list {
		access := "owner and granted users"
		if d.Public {
			access = "every user"
		}
		if d.Invalid {
			access = "none: DROP DATABASE was interrupted"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%d\t%s\n", d.Name, d.Owner, config.FormatBytes(uint64(d.Bytes)), d.Connections, access)
	}
	return t.Flush()
}

// passwordFileFlag names the file with a password. Passwords never appear on a command line.
var passwordFileFlag = &cli.StringFlag{Name: "password-file", Usage: "read the password from `FILE`, - for standard input",
	DefaultText: "a generated one, shown once"}

var errNoPassword = errors.New("there is no password in the file")
