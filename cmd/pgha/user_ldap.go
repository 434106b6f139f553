package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/textfile"
)

func userLDAPCommand() *cli.Command {
	return &cli.Command{
		Name: "ldap", Usage: "let users log in with their password in LDAP or Active Directory",
		Subcommands: []*cli.Command{
			{
				Name: "on", Usage: "test a directory from each data node and use it; replaces all earlier settings",
				Flags: []cli.Flag{
					&cli.StringSliceFlag{Name: "server", Usage: "use the `URL` ldaps://HOST, or ldap://HOST with StartTLS; repeat for several"},
					&cli.StringFlag{Name: "base-dn", Usage: "search for users below `DN`"},
					&cli.StringFlag{Name: "filter", Value: "(uid=$username)", Usage: "find a user with `FILTER`"},
					&cli.StringFlag{Name: "bind-dn", Usage: "search as `DN`", DefaultText: "anonymously"},
					&cli.StringFlag{Name: "password-file", Usage: "read the password of --bind-dn from `FILE`, - for standard input"},
					&cli.StringFlag{Name: "ca-file", Usage: "trust only the CAs in the PEM `FILE`", DefaultText: "the system's CAs"},
					timeoutFlag, jsonFlag, dryRunFlag,
				},
				Action: turnLDAPOn,
			},
			{
				Name: "add", ArgsUsage: "NAME", Usage: "create a user without a password, or move a user to the directory",
				Flags: append([]cli.Flag{
					&cli.StringFlag{Name: "db", Usage: "grant a new user access to the database `NAME`"},
					&cli.BoolFlag{Name: "read-only", Usage: "grant read-only access"},
				}, operationFlags...),
				Action: withArg(nameArg, addLDAPUser),
			},
			{
				Name: "show", Usage: "show the directory's settings, without the password", Flags: []cli.Flag{jsonFlag},
				Action: func(c *cli.Context) error { return performAndPrint(c, api.OpLDAPShow, struct{}{}, printLDAP) },
			},
			{
				Name: "off", Usage: "delete the directory's settings; LDAP users can no longer log in", Flags: operationFlags,
				Action: func(c *cli.Context) error { return confirmAndPrint(c, api.OpLDAPOff, struct{}{}, nil) },
			},
		},
	}
}

func turnLDAPOn(c *cli.Context) (err error) {
	d := api.LDAP{Servers: c.StringSlice("server"), BaseDN: c.String("base-dn"), Filter: c.String("filter"), BindDN: c.String("bind-dn")}
	if c.IsSet("password-file") {
		text, err := textfile.Read(c.String("password-file"))
		if err != nil {
			return err
		}
		d.BindPassword = passwordFromFile(os.Stderr, text)
	}
	if c.IsSet("ca-file") {
		d.CA, err = readPEMFile(c.String("ca-file"))
		if err != nil {
			return err
		}
	}
	return performAndPrint(c, api.OpLDAPOn, d, nil)
}

func addLDAPUser(c *cli.Context, name string) error {
	req := api.UserRequest{Name: name, Database: c.String("db"), ReadOnly: c.Bool("read-only")}
	p, err := fetchPlan(c.Context, api.OpLDAPAdd, req)
	if err == nil && p.Warning != "" {
		err = confirm(c.Context, canSkipPrompt(c), p.String()+"Continue?")
	}
	if err != nil {
		return err
	}
	return performAndPrint(c, api.OpLDAPAdd, req, nil)
}

func printLDAP(w io.Writer, d api.LDAP) {
	if len(d.Servers) == 0 {
		fmt.Fprintln(w, "LDAP is off: see pgha help ldap")
		return
	}
	trust := "those of the system"
	if d.CA != "" {
		trust = "those of --ca-file"
	}
	fmt.Fprintf(w, "servers  %s\nbase DN  %s\nfilter   %s\nbind DN  %s\nCAs      %s\n",
		strings.Join(d.Servers, ", "), d.BaseDN, d.Filter, cmp.Or(d.BindDN, "anonymous"), trust)
}
