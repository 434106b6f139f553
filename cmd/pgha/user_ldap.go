package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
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
				Action: turnLDAPOff,
			},
		},
	}
}

func turnLDAPOn(c *cli.Context) error {
	d, err := readDirectory(c)
	if err != nil {
		return err
	}
	return performAndPrint(c, api.OpLDAPOn, d, func(w io.Writer, _ struct{}) {
		fmt.Fprintln(w, "LDAP is on. To let a user of the directory log in:\n  pgha user ldap add NAME")
	})
}

// readDirectory returns the settings of the command line. On a terminal, it asks for what is missing.
func readDirectory(c *cli.Context) (d api.LDAP, err error) {
	d = api.LDAP{Servers: c.StringSlice("server"), BaseDN: c.String("base-dn"), Filter: c.String("filter"), BindDN: c.String("bind-dn")}
	caFile, passwordFile := c.String("ca-file"), c.String("password-file")
	if isTerminal(os.Stdin) {
		if len(d.Servers) == 0 || d.BaseDN == "" {
			if err := askForDirectory(c, &d, &caFile); err != nil {
				return d, err
			}
		}
		if d.BindDN != "" {
			passwordFile = cmp.Or(passwordFile, "-")
		}
	}
	if caFile != "" || c.IsSet("ca-file") {
		d.CA, err = readPEMFile(caFile)
		if err != nil {
			return d, err
		}
	}
	if passwordFile != "" || c.IsSet("password-file") {
		text, err := readSecretFile(c.Context, passwordFile, "Password of the bind DN")
		if err != nil {
			return d, err
		}
		d.BindPassword = passwordFromFile(os.Stderr, text)
	}
	return d, nil
}

func askForDirectory(c *cli.Context, d *api.LDAP, caFile *string) error {
	if _, err := checkDataNodeBeforeAsking(c.Context); err != nil {
		return err
	}
	servers, filter := strings.Join(d.Servers, " "), ""
	if c.IsSet("filter") {
		filter = d.Filter
	}
	err := askForMissing(c.Context,
		valueQuestion{"Servers, such as ldaps://ldap.example.com", &servers},
		valueQuestion{"File with their CA (empty for the system's CAs)", caFile},
		valueQuestion{"Base DN, such as dc=example,dc=com", &d.BaseDN},
		valueQuestion{"Active Directory needs the filter (sAMAccountName=$username).\nFilter (empty for " + d.Filter + ")", &filter},
		valueQuestion{"Bind DN (empty for an anonymous search)", &d.BindDN})
	d.Servers = strings.Fields(strings.ReplaceAll(servers, ",", " "))
	d.Filter = cmp.Or(filter, d.Filter)
	return err
}

func turnLDAPOff(c *cli.Context) error {
	show := func(w io.Writer, _ struct{}) { fmt.Fprintln(w, "LDAP is off: its users cannot log in.") }
	if p, err := fetchPlan(c.Context, api.OpLDAPOff, struct{}{}); err == nil && len(p.Steps) == 0 {
		return performAndPrint(c, api.OpLDAPOff, struct{}{}, show)
	}
	return confirmAndPrint(c, api.OpLDAPOff, struct{}{}, show)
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
	return performAndPrint(c, api.OpLDAPAdd, req, func(w io.Writer, _ struct{}) {
		if len(p.Steps) > 1 { // the plan's second step is an obstacle
			fmt.Fprintf(w, "The user %s was added, but cannot log in yet.\n%s\n", api.Printable(name), api.Printable(p.Steps[1]))
			return
		}
		fmt.Fprintf(w, "The user %s logs in with the password in the directory.\n", api.Printable(name))
	})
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
