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
		Name: "admin-password", Category: "monitoring",
		Usage: "show the password of the web page, the same on every node; --new replaces it",
		Description: "It lets user " + cluster.AdminUser + " see what pgha shows at https://NODE:8432/, and change nothing.\n" +
			"It is made when it is asked for first: until then nobody can log in.\n" +
			"A new one ends all sessions. Only root on a data node can ask.",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "new", Usage: "make a new one: the former one lets nobody in any more"}, jsonFlag},
		Action: func(c *cli.Context) error {
			return showCredential(c, cluster.CredentialAdmin, func(a api.CredentialAnswer) string {
				return fmt.Sprintf("for user %s at https://NODE:8432/, any node", a.User)
			})
		},
	}
}

func scrapeTokenCommand() *cli.Command {
	return &cli.Command{
		Name: "scrape-token", Category: "monitoring",
		Usage: "show the token by which a monitoring system reads /metrics of every node; --new replaces it",
		Description: "It goes into the header \"Authorization: Bearer TOKEN\" and opens https://NODE:8432/metrics alone.\n" +
			"It is made when it is asked for first. Only root on a data node can ask.",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "new", Usage: "make a new one: the former one lets nobody in any more"}, jsonFlag},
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
	created := "made " + a.MadeAt.Local().Format("2006-01-02 15:04")
	if a.Made {
		created = "new"
	}
	fmt.Fprintf(os.Stderr, "(%s; %s)\n", created, usage(a))
	return nil
}
