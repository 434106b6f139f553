package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/pg/drivers"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/sqladmin"
)

const withUserFlag = "with-user"

func dbCreateCommand() *cli.Command {
	return &cli.Command{
		Name: "create", ArgsUsage: "NAME",
		Usage: "create a database that only its owner and its users can connect to",
		UsageText: "pgha db create --with-user shop   # also the user shop, with its password\n" +
			"pgha db create --owner app shop   # for a user that exists",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: withUserFlag, Usage: "also create the owner, by default named as the database, and show its password once"},
			&cli.StringFlag{Name: "owner", Usage: "the `USER` that owns the database", DefaultText: "the superuser"},
			&cli.StringFlag{Name: "locale", Usage: "sort text by the rules of `LOCALE`, such as C or en_US.UTF-8", DefaultText: "the cluster's"},
			passwordFileFlag, ifMissingFlag, timeoutFlag, jsonFlag, dryRunFlag,
		},
		Action: withArg(checkedNameArg(sqladmin.CheckNewDatabase), createDatabase),
	}
}

func createDatabase(c *cli.Context, name string) error {
	if c.IsSet(passwordFileFlag.Name) && !c.Bool(withUserFlag) {
		return errors.New("--password-file needs --with-user. To change the password of a user that exists: pgha user passwd NAME")
	}
	if exists, err := skipIfExists(c, "database", name); err != nil || exists {
		return err
	}
	req := api.DatabaseRequest{Name: name, Owner: c.String("owner"), Locale: c.String("locale")}
	if c.Bool(withUserFlag) {
		req.Owner = cmp.Or(req.Owner, name)
		return createDatabaseWithUser(c, req)
	}
	_, raw, err := perform(c, newProgress(), api.OpDatabaseCreate, req)
	switch {
	case err != nil && req.Owner != "":
		return adviseOwnerChange(c.Context, err, req)
	case err != nil:
		return err
	case c.Bool("json"):
		return outputJSON(c, raw)
	case req.Owner == "":
		warnOfMissingOwner(os.Stderr, name)
		return nil
	}
	target, err := fetchTarget(c.Context, login{user: req.Owner, database: req.Name})
	if err != nil { // the database was created regardless
		say(os.Stderr, "pgha: %v", err)
		return nil
	}
	return printFirstConnection(c.App.Writer, target, "", isVerbose(c))
}

// createDatabaseWithUser drops the new user after a failure, because the operator has not seen its password.
func createDatabaseWithUser(c *cli.Context, req api.DatabaseRequest) error {
	if err := checkNamesAreFree(c.Context, req); err != nil {
		return err
	}
	password, err := readOrGeneratePassword(c)
	if err != nil {
		return err
	}
	if isDryRun(c) {
		return printDryRun(c, api.Plan{Title: "Create the database " + req.Name, Steps: []string{
			"The user " + req.Owner + " is created.", "The database is created, and only that user may connect to it.",
		}})
	}
	user, p := api.UserRequest{Name: req.Owner, Verifier: password.verifier}, newProgress()
	if _, _, err := perform(c, p, api.OpUserCreate, user); err != nil {
		return err
	}
	if _, _, err := perform(c, p, api.OpDatabaseCreate, req); err != nil {
		_, _, dropErr := runOperation(context.WithoutCancel(c.Context), api.OpUserDrop, api.UserRequest{Name: user.Name}, statusTimeout,
			func(api.OperationLine) {})
		if dropErr != nil {
			err = fmt.Errorf("%w. The new user remains; to get a password for it", err)
			return remedy.With(err, "pgha user passwd "+remedy.Quote(user.Name))
		}
		return err
	}
	user.Database = req.Name
	return printLogin(c, user, password)
}

func checkNamesAreFree(ctx context.Context, req api.DatabaseRequest) error {
	if err := sqladmin.CheckNewRole(req.Owner); err != nil {
		return fmt.Errorf("%w with --owner", err)
	}
	users, err := localClient().Users(ctx)
	if err != nil {
		return err
	}
	databases, err := localClient().Databases(ctx)
	if err != nil {
		return err
	}
	hasUser := slices.ContainsFunc(users, func(u sqladmin.User) bool { return u.Name == req.Owner })
	return decideNamesAreFree(req, databases, hasUser)
}

func decideNamesAreFree(req api.DatabaseRequest, databases []sqladmin.Database, hasUser bool) error {
	name, owner := remedy.Quote(req.Name), remedy.Quote(req.Owner)
	i := slices.IndexFunc(databases, func(d sqladmin.Database) bool { return d.Name == req.Name })
	switch {
	case i >= 0 && databases[i].Owner == patroni.Superuser:
		return errOwnedBySuperuser(req, hasUser)
	case i >= 0:
		return remedy.With(fmt.Errorf("the database %q exists already. To see how to connect", req.Name), "pgha db url "+name)
	case hasUser:
		return remedy.With(fmt.Errorf("the user %q exists already. To create the database for it", req.Owner),
			"pgha db create --owner "+owner+" "+name)
	}
	return nil
}

// adviseOwnerChange explains the refusal of a command that was repeated with the --owner that it had lacked.
func adviseOwnerChange(ctx context.Context, refusal error, req api.DatabaseRequest) error {
	databases, _ := localClient().Databases(ctx) // without the lists, the refusal stands
	users, _ := localClient().Users(ctx)
	isOwnerless := func(d sqladmin.Database) bool {
		return d.Name == req.Name && d.Owner == patroni.Superuser && !d.Invalid
	}
	isOwner := func(u sqladmin.User) bool { return u.Name == req.Owner && !u.Own }
	if errors.Is(refusal, errDryRun) || !slices.ContainsFunc(databases, isOwnerless) || !slices.ContainsFunc(users, isOwner) {
		return refusal
	}
	return remedy.With(fmt.Errorf("%w, or give it to %s", refusal, req.Owner), ownerCommand(req, true))
}

func errOwnedBySuperuser(req api.DatabaseRequest, hasUser bool) error {
	return remedy.With(fmt.Errorf("the database %q exists already, and belongs to the superuser. To give it to the user %q",
		req.Name, req.Owner), ownerCommand(req, hasUser))
}

// ownerCommand returns a shell command that makes a user the owner of a database, and creates that user first unless it exists.
func ownerCommand(req api.DatabaseRequest, hasUser bool) string {
	sql := fmt.Sprintf("ALTER DATABASE %s OWNER TO %s", pgx.Identifier{req.Name}.Sanitize(), pgx.Identifier{req.Owner}.Sanitize())
	command := "pgha psql -c " + remedy.Quote(sql)
	if hasUser {
		return command
	}
	create := "pgha user create --if-missing " + remedy.Quote(req.Owner)
	return strings.Join([]string{create, command}, " && ")
}

func warnOfMissingOwner(w io.Writer, database string) {
	say(w, "Warning: no application can open %s, because it belongs to the superuser. To give it to a user of the same name:\n\n%s%s",
		database, verbatimIndent, ownerCommand(api.DatabaseRequest{Name: database, Owner: database}, false))
}

// printFirstConnection prints, unless verbose asks for all notes, only a command that connects from this host and the URL for an
// application. password may be "".
func printFirstConnection(w io.Writer, t drivers.Target, password string, verbose bool) error {
	if verbose {
		return printOverview(w, t)
	}
	urls, err := t.URLs()
	if err != nil {
		return err
	}
	ca := "copy the output of pgha cert ca to its host as " + drivers.CAFile + ", and "
	if t.OwnCertificate {
		ca = ""
	}
	say(w, "\nFor an application, %suse:\n\n%s%s", ca, verbatimIndent, urls.Libpq)
	if err := printPsqlCommand(w, t, password); err != nil {
		return err
	}
	fmt.Fprintln(w)
	warnOfSingleNode(w, t)
	command := "pgha db url --verbose --user " + remedy.Quote(t.User) + " " + remedy.Quote(t.Database)
	fmt.Fprintln(w, screenOf(w).layOut("For other drivers, and the limits of these settings: "+command, command))
	return nil
}
