package main

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func adminPasswordCommand() *cli.Command {
	return &cli.Command{
		Name:  "admin-password",
		Usage: "show the password of the web page, the same on every node; --new replaces it",
		Description: "The password gives user " + cluster.AdminUser + " read-only access to https://NODE:8432/.\n" +
			"It is generated on first request; until then, password login is disabled.\n" +
			"A new password logs out all sessions. Requires root on a data node.",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "new", Usage: "generate a new password and revoke the old one"}, jsonFlag},
		Action: func(c *cli.Context) error {
			return showCredential(c, cluster.CredentialAdmin, func(a api.CredentialAnswer) string {
				return fmt.Sprintf("for user %s at https://NODE:8432/, any node", a.User)
			})
		},
	}
}

func scrapeTokenCommand() *cli.Command {
	return &cli.Command{
		Name:  "scrape-token",
		Usage: "show the token for scraping /metrics on every node; --new replaces it",
		Description: "Send the token in the header \"Authorization: Bearer TOKEN\". It is valid only for https://NODE:8432/metrics\n" +
			"and is generated on first request. Requires root on a data node.",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "new", Usage: "generate a new token and revoke the old one"}, jsonFlag},
		Action: func(c *cli.Context) error {
			return showCredential(c, cluster.CredentialScrape, func(api.CredentialAnswer) string {
				return "for https://NODE:8432/metrics of every node, as Authorization: Bearer TOKEN"
			})
		},
	}
}

// showCredential prints only the secret to stdout, for scripts, and its purpose to stderr.
func showCredential(c *cli.Context, kind cluster.CredentialKind, usage func(api.CredentialAnswer) string) error {
	a, err := localClient().Credential(c.Context, kind, api.CredentialRequest{New: c.Bool("new"), By: operatorName()})
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, a)
	}
	fmt.Fprintln(c.App.Writer, a.Secret)
	created := "created " + a.MadeAt.Local().Format("2006-01-02 15:04")
	if a.Made {
		created = "new"
	}
	fmt.Fprintf(os.Stderr, "(%s; %s)\n", created, usage(a))
	return nil
}
