package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/base/textfile"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
)

func joinCommand() *cli.Command {
	return &cli.Command{
		Name: "join", Category: "cluster",
		Usage:     "make this host a node of the cluster that gave the TOKEN, or has the same secret",
		ArgsUsage: "[TOKEN]",
		UsageText: "pgha join TOKEN   # the second data node\n" +
			"pgha join --witness TOKEN   # the small third host",
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "witness", Usage: "vote only: no PostgreSQL on this host"},
			&cli.DurationFlag{Name: "wait", Usage: "go on trying for `TIME` while the cluster cannot be reached, as 15m", DefaultText: "try once"},
			&cli.StringFlag{Name: "token-file", Usage: "read the token from `FILE` (- for standard input), so that it is on no command line"},
			&cli.StringFlag{Name: "secret-file", Usage: "join by the secret in `FILE`, which pgha init was given too, instead of a token"},
			&cli.StringSliceFlag{Name: "server", Usage: "with --secret-file: `ADDRESS` of a data node to ask (repeatable, or with commas)"},
		}, nodeFlags()...),
		Action: runJoin,
	}
}

// readToken takes the token from the argument or a file.
func readToken(c *cli.Context) (cluster.Token, error) {
	text := c.Args().First()
	switch file := c.String("token-file"); {
	case c.NArg() > 1:
		return cluster.Token{}, fmt.Errorf("join takes one token, but was given %d arguments", c.NArg())
	case file != "" && text != "":
		return cluster.Token{}, errors.New("give the token as an argument or with --token-file, not both")
	case file != "":
		var err error
		if text, err = textfile.Read(file); err != nil {
			return cluster.Token{}, fmt.Errorf("read token: %w", err)
		}
	case text == "":
		return cluster.Token{}, errors.New("join needs the token that pgha init or pgha token create printed: pgha join TOKEN")
	}
	return cluster.FindToken(text)
}

func runJoin(c *cli.Context) error {
	if err := host.CheckRoot(); err != nil {
		return err
	}
	if err := claimHost(c); err != nil {
		return err
	}
	role := cluster.RoleData
	if c.Bool("witness") {
		role = cluster.RoleWitness
	}
	j := joining{role: role, ready: func(ctx context.Context, p *progress, paths config.Paths) error {
		return announceJoin(ctx, c, p, paths, role)
	}}
	if c.IsSet("secret-file") || c.IsSet("server") {
		return joinBySecret(c, j)
	}
	tok, err := readToken(c)
	if err != nil {
		return err
	}
	if tok.Role != role {
		return fmt.Errorf("this token is for a %s node: %s", tok.Role, map[cluster.NodeRole]string{
			cluster.RoleWitness: "run pgha join --witness TOKEN", cluster.RoleData: "run pgha join TOKEN, without --witness"}[tok.Role])
	}
	if done, err := finishAgain(c, config.DefaultPaths(), func(s config.State) bool { return s.Role == role && s.ClusterID == tok.ClusterID }); done {
		return err
	}
	return j.join(c, newProgress(), tok)
}

// joining is how a host becomes a node of a cluster that there is.
type joining struct {
	role cluster.NodeRole
	// ready waits until the node does its part, and tells it.
	ready func(context.Context, *progress, config.Paths) error
}

// join makes this host a node by a token.
func (jn joining) join(c *cli.Context, p *progress, tok cluster.Token) error {
	paths := config.DefaultPaths()
	again, err := install.CheckFresh(paths, false)
	if err != nil {
		return err
	}
	if now := time.Now(); now.After(tok.Expires) {
		return fmt.Errorf("this token expired at %s: make a new one with pgha token create", tok.Expires.Local().Format(time.DateTime))
	}
	if again != nil && again.ClusterID != tok.ClusterID {
		return fmt.Errorf("an unfinished join of this host is to cluster %s, this token is of cluster %s: clean up with pgha reset first", again.ClusterID, tok.ClusterID)
	}
	cfg, err := joinConfig(c, tok, jn.role)
	if err != nil {
		return err
	}
	if err := install.CheckNoUserData(c.Context, jn.role, ""); err != nil { // before waiting for the cluster
		return err
	}
	p.say("asking %s", strings.Join(tok.Addrs, ", "))
	// Whatever the cluster would refuse is refused before anything is installed.
	sans, err := sansOf(c)
	if err != nil {
		return err
	}
	j := install.NewJoining(paths, cfg, tok, sans)
	ask := patience(c, p)
	if err := cluster.CheckJoin(c.Context, tok, j.Check, ask); err != nil {
		return err
	}
	undo, err := prepareHost(c, p, &cfg, paths, "", j.PGMajor(), again != nil)
	if err != nil {
		return err
	}
	j.SetConfig(cfg)
	p.say("joining")
	resp, err := cluster.Join(c.Context, tok, func(cluster.Hello) (cluster.JoinRequest, error) { return j.Request() }, ask)
	if err != nil {
		var refused *cluster.Error
		// An earlier attempt may have been taken in, and its answer lost: then the
		// keys are what the cluster knows this node by.
		if again == nil && errors.As(err, &refused) && !refused.Repeatable() {
			return errors.Join(err, j.Undo(), undo())
		}
		return fmt.Errorf("%w\nNothing is lost: run the same command again", err)
	}
	if _, err := j.Finish(resp); err != nil {
		return fmt.Errorf("%w\nNothing is lost: run the same command again", err)
	}
	p.say("the cluster has taken this node in")
	return startAndWait(c, p, paths, func(ctx context.Context) error { return jn.ready(ctx, p, paths) })
}

// patience is how long a join goes on trying, from the start of the command.
func patience(c *cli.Context, p *progress) cluster.JoinOptions {
	o := cluster.JoinOptions{RetryFor: c.Duration("wait"), Patient: c.Duration("wait") > 0, Progress: func(s string) { p.say("%s", s) }}
	if o.Patient { // 0 would be the default
		o.RetryFor = max(o.RetryFor-time.Since(p.start), time.Second)
	}
	return o
}

// joinConfig makes the configuration; without --address, the one from which
// this host speaks to the cluster is right.
func joinConfig(c *cli.Context, tok cluster.Token, role cluster.NodeRole) (config.File, error) {
	if c.String("address") == "" {
		for _, a := range tok.Addrs {
			if local, err := host.SourceTo(a); err == nil {
				if err := c.Set("address", local.String()); err != nil {
					return config.File{}, fmt.Errorf("set address: %w", err)
				}
				break
			}
		}
	}
	return nodeConfig(c, role)
}

// waitJoined waits until a new node has the data, and the cluster counts on it.
func waitJoined(ctx context.Context, p *progress, paths config.Paths, role cluster.NodeRole) (api.Status, error) {
	s, err := waitStatus(ctx, p, paths, time.Hour, func(s api.Status) (bool, string) { return hasJoined(s, role) })
	if err != nil {
		return s, err
	}
	p.say("this node is part of cluster %q", s.Cluster)
	// The last steps (both new members become voters, the replica is named
	// synchronous) take a few seconds more; they are worth waiting for, because
	// the next thing an operator does is to look at the verdict.
	settled, err := waitStatus(ctx, p, paths, time.Minute, func(s api.Status) (bool, string) {
		return s.Survives || missingMember(s), s.Verdict
	})
	if err == nil {
		s = settled
	}
	return s, nil
}

// hasJoined says whether the asked node has all that it needs, or what is missing. A problem that
// it has besides, as with somebody else's slot, may last: status tells of it.
func hasJoined(s api.Status, role cluster.NodeRole) (bool, string) {
	done, missing := takesPart(s, role)
	m := self(s)
	if m.Name == "" || s.Waiting != "" {
		return done, missing
	}
	if role != cluster.RoleWitness {
		done = m.Postgres == "replica" && m.LagBytes == 0
		missing = fmt.Sprintf("the copy of the data (PostgreSQL: %s)", firstOf(m.StartFailure, m.State, "starting"))
	}
	return done, firstOf(strings.Join(s.Problems, "; "), missing)
}

func announceJoin(ctx context.Context, c *cli.Context, p *progress, paths config.Paths, role cluster.NodeRole) error {
	s, err := waitJoined(ctx, p, paths, role)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return printJSON(os.Stdout, struct {
			api.Status
			Changed bool `json:"changed"`
		}{s, true})
	}
	fmt.Println()
	printStatus(os.Stdout, s)
	return nil
}

// missingMember tells whether only another node can make the cluster
// survivable, so that there is nothing to wait for.
func missingMember(s api.Status) bool {
	data := 0
	for _, m := range s.Members {
		if m.Role == cluster.RoleData {
			data++
		}
	}
	return len(s.Members) < 3 || data < 2
}
