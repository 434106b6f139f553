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
	"pgha/internal/base/textfile"
	"pgha/internal/pg/sqladmin"
)

func userCommand() *cli.Command {
	return &cli.Command{
		Name: "user", Category: "settings", Usage: "make, list and drop users for applications",
		Subcommands: []*cli.Command{
			{
				Name: "create", ArgsUsage: "NAME", Usage: "make a user, and show how to connect as it, once",
				UsageText: "pgha user create app\n" +
					"pgha user create --db shop --read-only reports   # reads database shop, and no more",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "db", Usage: "let the user work in the database `NAME`"},
					&cli.BoolFlag{Name: "read-only", Usage: "let the user read there, and no more"},
					passwordFileFlag, ifMissingFlag, timeoutFlag, jsonFlag, dryRunFlag,
				},
				Action: createUser,
			},
			{
				Name: "passwd", ArgsUsage: "NAME", Usage: "give a user another password, and show it once",
				Flags:  []cli.Flag{passwordFileFlag, timeoutFlag, jsonFlag, dryRunFlag},
				Action: changePassword,
			},
			{
				Name: "drop", ArgsUsage: "NAME", Usage: "drop a user that owns nothing, with its privileges, and end its sessions",
				Flags:  []cli.Flag{timeoutFlag, yesFlag, jsonFlag, dryRunFlag},
				Action: dropUser,
			},
			{Name: "list", Usage: "list the users", Flags: []cli.Flag{jsonFlag}, Action: queryAction((*api.Local).Users, printUsers)},
		},
	}
}

// secret is a user's password, given or generated.
type secret struct {
	password, verifier string
	generated          bool
}

// readSecret reads the password that --password-file names, or makes one.
func readSecret(c *cli.Context) (s secret, err error) {
	switch path := c.String("password-file"); path {
	case "":
		s.generated = true
		s.password, err = sqladmin.GeneratePassword()
	case "-":
		s.password, err = firstLine(os.Stdin)
	default:
		var f *os.File
		if f, err = os.Open(path); err == nil {
			s.password, err = firstLine(f)
			_ = f.Close() // it was only read
		}
	}
	if err != nil {
		return s, fmt.Errorf("read password: %w", err)
	}
	s.verifier, err = sqladmin.Verifier(s.password)
	return s, err
}

// firstLine reads a password that stands alone on the first line.
func firstLine(r io.Reader) (string, error) {
	const limit = 4096
	line, err := bufio.NewReader(io.LimitReader(r, limit)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	if err == nil && strings.HasPrefix(line, "\xff\xfe") {
		line += "\x00" // the second byte of the line feed in UTF-16LE
	}
	if line, err = textfile.Text([]byte(line)); err != nil {
		return "", fmt.Errorf("the file %w", err)
	}
	if line = strings.TrimRight(line, "\r\n"); line == "" {
		return "", errNoPassword
	}
	return line, nil
}

func createUser(c *cli.Context) error {
	name, err := theName(c)
	if err == nil {
		err = sqladmin.CheckNewRole(name)
	}
	if err != nil {
		return err
	}
	if there, err := isThere(c, "user", name); err != nil || there {
		return err
	}
	s, err := readSecret(c)
	if err != nil {
		return err
	}
	req := api.UserRequest{Name: name, Verifier: s.verifier, Database: c.String("db"), ReadOnly: c.Bool("read-only")}
	if _, err := perform(c, newProgress(), api.OpUserCreate, req); err != nil {
		return err
	}
	return showSecret(c, req, s)
}

func changePassword(c *cli.Context) error {
	name, err := theName(c)
	if err == nil {
		err = sqladmin.CheckRole(name)
	}
	if err != nil {
		return err
	}
	s, err := readSecret(c)
	if err != nil {
		return err
	}
	req := api.UserRequest{Name: name, Verifier: s.verifier}
	if _, err := perform(c, newProgress(), api.OpUserPasswd, req); err != nil {
		return err
	}
	return showSecret(c, req, s)
}

// showSecret prints how to connect, with the password if it was generated.
func showSecret(c *cli.Context, u api.UserRequest, s secret) error {
	how, err := findConnections(c.Context, u.Name, u.Database, u.ReadOnly)
	if c.Bool("json") {
		out := struct {
			User     string `json:"user"`
			Password string `json:"password,omitempty"`
			connections
		}{User: u.Name, connections: how}
		if s.generated {
			out.Password = s.password
		}
		return errors.Join(outputJSON(c, out), err)
	}
	if s.generated {
		fmt.Fprintf(c.App.Writer, "\nThe password of %s, shown this once:\n\n    %s\n", u.Name, s.password)
	}
	if err != nil {
		return fmt.Errorf("user %s is ready, but %w", u.Name, err)
	}
	return how.print(c.App.Writer)
}

func dropUser(c *cli.Context) error {
	name, err := theName(c)
	if err == nil {
		err = sqladmin.CheckRole(name)
	}
	if err != nil {
		return err
	}
	req := api.UserRequest{Name: name}
	if err := agree(c, api.OpUserDrop, req); err != nil {
		return err
	}
	if _, err := perform(c, newProgress(), api.OpUserDrop, req); err != nil || !c.Bool("json") {
		return err
	}
	return outputJSON(c, map[string]string{"dropped": name})
}

func printUsers(w io.Writer, list []sqladmin.User) error {
	t := newTable(w)
	fmt.Fprintln(t, "USER\tDATABASES\tSESSIONS\tLOGS IN BY\t")
	for _, u := range list {
		var notes []string
		for _, n := range []struct {
			text string
			is   bool
		}{{"superuser", u.Superuser}, {"read-only", u.ReadOnly}, {"pgha's own", u.Own}} {
			if n.is {
				notes = append(notes, n.text)
			}
		}
		by := "password"
		if !u.Password {
			by = "certificate"
		}
		fmt.Fprintf(t, "%s\t%s\t%d\t%s\t%s\n", u.Name, cmp.Or(strings.Join(u.Databases, ", "), "-"), u.Connections, by, strings.Join(notes, ", "))
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}
