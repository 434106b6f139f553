package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func tokenCommand() *cli.Command {
	return &cli.Command{
		Name: "token", Usage: "create, list and revoke join tokens",
		Subcommands: []*cli.Command{
			{
				Name: "create", Usage: "create a token for a new node; it is shown once",
				Flags: []cli.Flag{
					&cli.BoolFlag{Name: "witness", Usage: "for a witness instead of a data node"},
					&cli.StringFlag{Name: "name", Usage: "only a node of this `NAME` may use it"},
					&cli.StringFlag{Name: "site", Usage: "for a node in the site of this `NAME` (pgha help second-site)",
						DefaultText: "the active site"},
					&cli.DurationFlag{Name: "ttl", Usage: "how long the token is valid, such as 30m or 24h",
						Value: cluster.DefaultTokenTTL},
					&cli.IntFlag{Name: "uses", Usage: "how many nodes may use it", Value: 1},
					jsonFlag,
				},
				Action: createToken,
			},
			{Name: "generate", Usage: "generate a shared join secret offline, before the cluster exists",
				Flags: []cli.Flag{jsonFlag}, Action: generateSecret},
			{Name: "list", Usage: "list the tokens, without their secrets", Flags: []cli.Flag{jsonFlag},
				Action: queryAction((*api.Local).Tokens, printTokens)},
			{Name: "revoke", Usage: "revoke a token", ArgsUsage: "ID", Flags: []cli.Flag{jsonFlag}, Action: revokeToken},
		},
	}
}

func createToken(c *cli.Context) error {
	// In the request, 0 would select the default.
	if c.Duration("ttl") <= 0 || c.Int("uses") <= 0 {
		return errors.New("--ttl and --uses must be positive: the defaults are one day and one node")
	}
	req := api.TokenRequest{Role: cluster.RoleData, Name: c.String("name"), TTL: c.Duration("ttl"), Uses: c.Int("uses")}
	req.Site = c.String("site")
	if c.IsSet("site") {
		if err := cluster.ValidateName("site name", req.Site); err != nil {
			return err
		}
	}
	join := "pgha join "
	if c.Bool("witness") {
		req.Role, join = cluster.RoleWitness, "pgha join --witness "
	}
	a, err := localClient().CreateToken(c.Context, req)
	if err != nil {
		return err
	}
	return outputResult(c, a, "%s%s\n\nThe token can be used until %s. Its id is %s.\n",
		join, a.Token, a.Expires.Local().Format("2006-01-02 15:04"), a.ID)
}

func printTokens(w io.Writer, tokens []cluster.TokenInfo) error {
	if len(tokens) == 0 {
		fmt.Fprintln(w, "There are no tokens. Create one: pgha token create [--witness]")
		return nil
	}
	t := newTable(w)
	fmt.Fprintln(t, "ID\tROLE\tFOR\tSTATE\tUSES LEFT\tEXPIRES\tCREATED ON\tUSED BY")
	for _, token := range tokens {
		allowed := cmp.Or(token.Name, "any")
		if token.Shared {
			allowed = "shared secret"
		}
		if token.Site != "" {
			allowed += " in site " + token.Site
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\t%s\t%s\t%s\n", token.ID, token.Role, allowed, token.State, token.UsesLeft,
			token.Expires.Local().Format(time.DateTime), token.CreatedBy, strings.Join(token.UsedBy, ","))
	}
	return t.Flush()
}

func revokeToken(c *cli.Context) error {
	if c.NArg() != 1 {
		return errors.New("token revoke needs one token's ID: see pgha token list")
	}
	id := c.Args().First()
	if err := localClient().RevokeToken(c.Context, id); err != nil {
		return err
	}
	return outputResult(c, map[string]string{"revoked": id}, "Token %s can no longer be used.\n", id)
}

// generateSecret prints a secret for --secret-file.
func generateSecret(c *cli.Context) error {
	text, err := cluster.GenerateSharedSecret()
	if err != nil {
		return err
	}
	return outputResult(c, map[string]string{"secret": text}, "%s\n", text)
}
