package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node/advice"
	"pgha/internal/setup"
)

func joinCommand() *cli.Command {
	return &cli.Command{
		Name:      "join",
		Usage:     "join this host to a cluster, with a TOKEN or a shared secret",
		ArgsUsage: "[TOKEN]",
		UsageText: "pgha join TOKEN   # the token decides whether this host becomes a data node or the witness",
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "witness", Usage: "join only as a witness, which votes and stores no data; --secret-file needs this"},
			&cli.DurationFlag{Name: "wait", Usage: "retry for `TIME`, such as 15m, while the cluster is unreachable",
				DefaultText: "try once"},
			&cli.StringFlag{Name: "token-file", Usage: "read the token from `FILE` (- for standard input) to keep it off the command line"},
			&cli.StringFlag{Name: "secret-file", Usage: "join with the shared secret in `FILE` instead of a token"},
			&cli.StringSliceFlag{Name: "server", Usage: "with --secret-file: `ADDRESS` of a data node to ask (repeatable, or with commas)"},
		}, nodeFlags()...),
		Action: setupAction(runJoin, printJoin),
	}
}

// readToken reads the join token from the argument or from --token-file. On a terminal it asks for a missing one.
func readToken(c *cli.Context) (cluster.Token, error) {
	text := strings.Join(c.Args().Slice(), " ")
	file := c.String("token-file")
	if file == "" && text == "" && isTypedInput("-") {
		file = "-"
	}
	switch {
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
	return findToken(text, c.Args().Slice())
}

// findToken also accepts a token that a terminal or a chat has broken at spaces. Its checksum shows whether the parts belong together.
func findToken(text string, args []string) (cluster.Token, error) {
	token, err := cluster.FindToken(text)
	isWholeInOnePart := err == nil
	if !isWholeInOnePart {
		if joined, joinedErr := cluster.FindToken(strings.Join(strings.Fields(text), "\n")); joinedErr == nil {
			return joined, nil
		}
	}
	if len(args) > 1 {
		return cluster.Token{}, fmt.Errorf("join takes one token, but was given %d arguments that do not form one", len(args))
	}
	return token, err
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
	if !c.IsSet("witness") {
		o.Role = tok.Role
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
	printJoined(c.App.Writer, withStartupAdvice(r.Status), isVerbose(c))
	return nil
}

// printJoined says how far the set-up is, and names the next command.
func printJoined(w io.Writer, s api.Status, verbose bool) {
	if isSettingUp(s) && !verbose {
		host, create := "a small third host", advice.AddWitness
		if slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Role == cluster.RoleWitness }) {
			host, create = "the second data host", advice.AddDataNode
		}
		say(w, "\n%s has joined: %s.", s.SeenBy, describeSetUp(s))
		say(w, "Next, on %s, run the other join command that pgha init has printed. To get a new one, run on %s: %s", host, s.Leader, create)
		return
	}
	say(w, "\n%s has joined.", s.SeenBy)
	printHealth(w, s, verbose)
	if len(s.Members) != completeCluster || s.Leader == "" {
		return
	}
	say(w, "\nThe web page is at %s. To log in: pgha page", pageAddress(s))
	say(w, "For an application's database and user, run on %s: pgha db create --with-user NAME", s.Leader)
	say(w, "To see what is left before production: pgha doctor")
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
