package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/base/textfile"
	"pgha/internal/pg/drivers"
	"pgha/internal/pg/sqladmin"
)

func userCommand() *cli.Command {
	return &cli.Command{
		Name: "user", Usage: "create, list and drop database users",
		Subcommands: []*cli.Command{
			{
				Name: "create", ArgsUsage: "NAME", Usage: "create a user and show its password once",
				UsageText: "pgha user create app\n" +
					"pgha user create --db shop --read-only reports   # read-only access to shop\n" +
					"pgha user create --acts-as app app2              # to change app's password without errors",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "db", Usage: "grant access to the database `NAME`"},
					&cli.BoolFlag{Name: "read-only", Usage: "grant read-only access"},
					&cli.StringFlag{Name: "acts-as", Usage: "create a further login of `USER`, which has its rights and works in its name"},
					&cli.BoolFlag{Name: "monitor", Usage: "grant pg_monitor and access to all databases, for an exporter"},
					&cli.BoolFlag{Name: "createdb", Usage: "allow creating databases, as Django's tests do"},
					passwordFileFlag, ifMissingFlag, timeoutFlag, jsonFlag, dryRunFlag,
				},
				Action: withArg(checkedNameArg(sqladmin.CheckNewRole), createUser),
			},
			{
				Name: "passwd", ArgsUsage: "NAME", Usage: "change a user's password and show it once",
				Flags:  []cli.Flag{passwordFileFlag, timeoutFlag, jsonFlag, dryRunFlag},
				Action: withArg(checkedNameArg(sqladmin.CheckRole), changePassword),
			},
			{
				Name: "drop", ArgsUsage: "NAME", Usage: "drop a user that owns nothing, with its privileges, and terminate its sessions",
				Flags:  []cli.Flag{timeoutFlag, yesFlag, jsonFlag, dryRunFlag},
				Action: withArg(checkedNameArg(sqladmin.CheckRole), dropUser),
			},
			{Name: "list", Usage: "list the users", Flags: []cli.Flag{jsonFlag}, Action: queryAction((*api.Local).Users, printUsers)},
			userLDAPCommand(),
		},
	}
}

// userPassword is a supplied or generated password with its verifier.
type userPassword struct {
	password, verifier string
	generated          bool
}

// readOrGeneratePassword reads --password-file, or generates a password if the flag is unset.
func readOrGeneratePassword(c *cli.Context) (s userPassword, err error) {
	switch path := c.String("password-file"); path {
	case "":
		s.generated = true
		s.password, err = sqladmin.GeneratePassword()
	case "-":
		s.password, err = readPasswordFromStdin(c.Context)
	default:
		var f *os.File
		if f, err = os.Open(path); err == nil {
			s.password, err = readPasswordLine(f)
			_ = f.Close() // read-only
		}
	}
	if err != nil {
		return s, fmt.Errorf("read password: %w", err)
	}
	s.verifier, err = sqladmin.Verifier(s.password)
	return s, err
}

// readPasswordLine returns the first line of r as a password.
func readPasswordLine(r io.Reader) (string, error) {
	const limit = 4096
	line, err := bufio.NewReader(io.LimitReader(r, limit)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	if err == nil && strings.HasPrefix(line, "\xff\xfe") {
		line += "\x00" // the second byte of the line feed in UTF-16LE
	}
	if line, err = textfile.Decode([]byte(line)); err != nil {
		return "", fmt.Errorf("the file %w", err)
	}
	if line = passwordFromFile(os.Stderr, line); line == "" {
		return "", errNoPassword
	}
	return line, nil
}

func createUser(c *cli.Context, name string) error {
	if exists, err := skipIfExists(c, "user", name); err != nil || exists {
		return err
	}
	s, err := readOrGeneratePassword(c)
	if err != nil {
		return err
	}
	req := api.UserRequest{Name: name, Verifier: s.verifier, Database: c.String("db"), ReadOnly: c.Bool("read-only"),
		ActsAs: c.String("acts-as"), Monitor: c.Bool("monitor"), CreateDB: c.Bool("createdb")}
	if _, _, err := perform(c, newProgress(), api.OpUserCreate, req); err != nil {
		return err
	}
	return printLogin(c, req, s)
}

func changePassword(c *cli.Context, name string) error {
	s, err := readOrGeneratePassword(c)
	if err != nil {
		return err
	}
	req := api.UserRequest{Name: name, Verifier: s.verifier}
	if _, _, err := perform(c, newProgress(), api.OpUserPasswd, req); err != nil {
		return err
	}
	return printLogin(c, req, s)
}

// printLogin prints the password if it was generated, and the connection strings. Text output omits them without a database.
func printLogin(c *cli.Context, u api.UserRequest, s userPassword) error {
	target, err := fetchTarget(c.Context, login{user: u.Name, database: u.Database, readOnly: u.ReadOnly})
	if c.Bool("json") {
		urls, urlsErr := target.URLs()
		out := struct {
			User     string `json:"user"`
			Password string `json:"password,omitempty"`
			drivers.URLs
		}{User: u.Name, URLs: urls}
		if s.generated {
			out.Password = s.password
		}
		return errors.Join(outputJSON(c, out), err, urlsErr)
	}
	shown := ""
	if s.generated {
		shown = s.password
		say(c.App.Writer, "\nThe password of %s, shown this once:\n\n%s%s", u.Name, verbatimIndent, shown)
	}
	switch {
	case u.ActsAs != "":
		say(c.App.Writer, "\nSwitch the applications to %s. Then retire their former login: pgha user drop NAME", u.Name)
		return nil
	case u.Monitor && u.Database == "":
		say(c.App.Writer, "\nAn exporter reaches its own node at that node's address, on PostgreSQL's own port (5442 by default), "+
			"with TLS.\nlocalhost is refused there, and the clients' ports lead to other nodes too. See pgha help users")
		return nil
	case u.Database == "":
		say(c.App.Writer, "\nTo create a database for this user: pgha db create --owner %[1]s NAME\n"+
			"To print connection strings: pgha db url --user %[1]s NAME", remedy.Quote(u.Name))
		return nil
	}
	if err != nil {
		return fmt.Errorf("user %s is ready, but %w", u.Name, err)
	}
	return printFirstConnection(c.App.Writer, target, shown, isVerbose(c))
}

func dropUser(c *cli.Context, name string) error {
	req := api.UserRequest{Name: name}
	if err := confirmPlan(c, api.OpUserDrop, req); err != nil {
		return err
	}
	if _, _, err := perform(c, newProgress(), api.OpUserDrop, req); err != nil || !c.Bool("json") {
		return err
	}
	return outputJSON(c, map[string]string{"dropped": name})
}

func printUsers(w io.Writer, list []sqladmin.User) error {
	t := newTable(w, "SESSIONS", "AUTHENTICATION")
	fmt.Fprintln(t, "USER\tDATABASES\tSESSIONS\tAUTHENTICATION\t")
	for _, u := range list {
		var notes []string
		for _, n := range []struct {
			text    string
			applies bool
		}{{"superuser", u.Superuser}, {"read-only", u.ReadOnly}, {"pgha's own", u.Own},
			{"acts as " + u.ActsAs, u.ActsAs != ""}, {"monitor", u.Monitor}, {"creates databases", u.CreateDB}} {
			if n.applies {
				notes = append(notes, n.text)
			}
		}
		authMethod := "password"
		switch {
		case u.NoLogin:
			authMethod = "no login"
		case u.LDAP:
			authMethod = "LDAP"
		case !u.Password:
			authMethod = "certificate"
		}
		fmt.Fprintf(t, "%s\t%s\t%d\t%s\t%s\n",
			u.Name, cmp.Or(strings.Join(u.Databases, ", "), "-"), u.Connections, authMethod, strings.Join(notes, ", "))
	}
	return t.Flush()
}
