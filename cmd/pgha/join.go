package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/setup"
)

func joinCommand() *cli.Command {
	return &cli.Command{
		Name:      "join",
		Usage:     "join this host to a cluster, with a TOKEN or a shared secret",
		ArgsUsage: "[TOKEN]",
		UsageText: "pgha join TOKEN   # the second data node\n" +
			"pgha join --witness TOKEN   # the small third host",
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "witness", Usage: "join as a witness: etcd quorum only, no PostgreSQL"},
			&cli.DurationFlag{Name: "wait", Usage: "retry for `TIME`, such as 15m, while the cluster is unreachable",
				DefaultText: "try once"},
			&cli.StringFlag{Name: "token-file", Usage: "read the token from `FILE` (- for standard input) to keep it off the command line"},
			&cli.StringFlag{Name: "secret-file", Usage: "join with the shared secret in `FILE` instead of a token"},
			&cli.StringSliceFlag{Name: "server", Usage: "with --secret-file: `ADDRESS` of a data node to ask (repeatable, or with commas)"},
		}, nodeFlags()...),
		Action: setupAction(runJoin, printJoin),
	}
}

// readToken reads the join token from the argument or from --token-file.
func readToken(c *cli.Context) (cluster.Token, error) {
	text := c.Args().First()
	switch file := c.String("token-file"); {
	case c.NArg() > 1:
		return cluster.Token{}, fmt.Errorf("join takes one token, but was given %d arguments", c.NArg())
	case file != "" && text != "":
		return cluster.Token{}, errors.New("give the token as an argument or with --token-file, not both")
	case file != "":
		var err error
		if text, err = readSecretFile(c.Context, file, "Token"); err != nil {
			return cluster.Token{}, fmt.Errorf("read token: %w", err)
		}
	case text == "":
		return cluster.Token{}, errors.New("join needs the token that pgha init or pgha token create printed: pgha join TOKEN")
	}
	return cluster.FindToken(text)
}

func runJoin(c *cli.Context, s *setup.Setup) error {
	if err := s.Lock(c.Context); err != nil { // without root, report that rather than an unreadable token file
		return err
	}
	o := setup.JoinOptions{NodeOptions: nodeOptions(c), Role: cluster.RoleData, Wait: c.Duration("wait")}
	if c.Bool("witness") {
		o.Role = cluster.RoleWitness
	}
	if c.IsSet("secret-file") || c.IsSet("server") {
		if c.Args().Present() || c.IsSet("token-file") {
			return errors.New("give a token or --secret-file, not both")
		}
		if !c.IsSet("secret-file") {
			return errors.New("--server requires --secret-file: a token already contains the addresses")
		}
		return s.JoinWithSecret(c.Context, o, c.String("secret-file"), c.StringSlice("server"))
	}
	tok, err := readToken(c)
	if err != nil {
		return err
	}
	return s.Join(c.Context, o, tok)
}

func printJoin(c *cli.Context, r setup.Result) error {
	if c.Bool("json") {
		return outputJSON(c, struct {
			api.Status
			Changed bool `json:"changed"`
		}{r.Status, r.Changed})
	}
	fmt.Fprintln(c.App.Writer)
	printStatus(c.App.Writer, withStartupAdvice(r.Status), isVerbose(c))
	return nil
}

// withStartupAdvice replaces the advice for a stopped PostgreSQL on nodes that are only starting, which is normal during a join.
func withStartupAdvice(s api.Status) api.Status {
	s.ToDo = slices.Clone(s.ToDo)
	for _, c := range s.Conditions {
		isStarting := func(m api.MemberStatus) bool {
			return m.Name == c.Node && m.State == "starting" && m.StartFailure == ""
		}
		if c.Code != api.CodePostgresStopped || !slices.ContainsFunc(s.Members, isStarting) {
			continue
		}
		if i := slices.Index(s.ToDo, c.String()); i >= 0 {
			s.ToDo[i] = "PostgreSQL is still starting on " + c.Node + ", which is normal after a join. To check on it: pgha status"
		}
	}
	return s
}
