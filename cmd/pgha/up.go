package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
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

// Exit statuses of up, besides 0 and 1: what automation does next is not the same.
const (
	upBadInput = 2 // the file or a secret has to be put right first
	upOther    = 3 // this host, or another of the file, is of another cluster
	upAlone    = 4 // the other hosts were not there in time: the same command again
)

func upCommand() *cli.Command {
	return &cli.Command{
		Name: "up", Category: "cluster",
		Usage: "make the hosts of a file one cluster: the same command and file on each of them, at any time",
		Description: "The file lists the nodes, and the settings that are not to have their default:\n\n" +
			"   cluster: main\n   nodes:\n     - {name: n1, address: 10.0.0.11}\n     - {name: n2, address: 10.0.0.12}\n     - {name: w, address: 10.0.0.13, role: witness}\n" +
			"   settings: {clients: [10.0.0.0/16]}\n\n" +
			"Beside it lie the secrets join.secret (data nodes) and witness.secret (all), from pgha token generate.\n" +
			"Exit status: 0 this host is a node as the file has it; 2 the file or a secret is wrong; 3 a host is of another\n" +
			"cluster; 4 the others were not there in time, run it again; 1 anything else.",
		UsageText: "pgha up --dry-run\n" +
			"pgha up --yes --wait 30m   # on each host, in any order",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "the cluster's `FILE`", Value: "/etc/pgha/cluster.yml"},
			&cli.DurationFlag{Name: "wait", Usage: "how long to wait for the other hosts", Value: 10 * time.Minute},
			&cli.StringFlag{Name: "memory", Usage: "size PostgreSQL on this host to this much memory, as `4GB`; default: all of it"},
			&cli.BoolFlag{Name: "no-service", Usage: "run in the foreground instead of as a systemd unit"},
			dryRunFlag, yesFlag, jsonFlag,
		},
		Action: func(c *cli.Context) error {
			err := runUp(c)
			if status := upStatus(err); status > 1 {
				return exitError{status, err}
			}
			return err
		},
	}
}

// upStatus is the exit status for an error; others than the named have their own.
func upStatus(err error) int {
	var refused *cluster.Error
	if !errors.As(err, &refused) {
		return 1
	}
	switch refused.Code {
	case cluster.CodeBadRequest, cluster.CodeTokenMalformed, cluster.CodeTokenRole, cluster.CodeTokenUsed, cluster.CodeTokenExpired, cluster.CodeTokenRevoked, cluster.CodeTokenLocked:
		return upBadInput
	case cluster.CodeOtherCluster:
		return upOther
	case cluster.CodeUnreachable:
		return upAlone
	}
	return 1
}

// upping is one run of up.
type upping struct {
	c     *cli.Context
	p     *progress
	paths config.Paths
	path  string // of the file
	install.Gathering
}

func runUp(c *cli.Context) error {
	if err := noArgs(c); err != nil {
		return err
	}
	if err := host.CheckRoot(); err != nil {
		return err
	}
	if err := claimHost(c); err != nil {
		return err
	}
	u := upping{c: c, p: newProgress(), paths: config.DefaultPaths(), path: c.String("file")}
	if err := u.read(); err != nil {
		return err
	}
	s, err := config.LoadState(u.paths)
	switch {
	case errors.Is(err, config.ErrNoNode):
	case err != nil:
		return err
	case s.Removed != nil:
		return cluster.Refusal(cluster.CodeOtherCluster, "%s: %s", s.Removed.Text(s.ClusterName), config.RemovalToDo)
	case s.ClusterName != u.File.Cluster || s.Node != u.Self.Name || s.Role != u.Self.Role:
		return cluster.Refusal(cluster.CodeOtherCluster, "this host is the %s node %s of cluster %s, and %s has it as the %s node %s of cluster %s: put the file right, or pgha reset first",
			s.Role, s.Node, s.ClusterName, u.path, u.Self.Role, u.Self.Name, u.File.Cluster)
	case s.Phase == config.PhaseReady:
		return u.again(s)
	default:
		u.Unfinished = !s.Founder
	}
	if _, err := install.CheckFresh(u.paths, err != nil || s.Founder); err != nil {
		return err
	}
	if err := u.readSecrets(); err != nil {
		return err
	}
	if err := install.CheckNoUserData(c.Context, u.Self.Role, ""); err != nil { // before other hosts count on this one
		return err
	}
	if !agreed(c) && !isTerminal(os.Stdin) {
		return confirm(false, "") // before it is waited for
	}
	return u.gather()
}

// read reads the file, and finds this host in it.
func (u *upping) read() error {
	text, err := textfile.Read(u.path)
	if err == nil {
		u.File, err = config.ParseClusterFile(u.path, []byte(text))
	}
	if err != nil {
		return config.Refusal(err)
	}
	var here, all []string
	for _, n := range u.File.Nodes {
		all = append(all, n.Address.String())
		ok, err := host.HasAddress(n.Address)
		if err != nil {
			return err
		}
		if ok {
			u.Self, here = n, append(here, n.Name)
		}
	}
	switch len(here) {
	case 0:
		return cluster.Refusal(cluster.CodeBadRequest, "%s: this host has none of the addresses %s: list the one at which the others reach it", u.path, strings.Join(all, ", "))
	case 1:
		return nil
	}
	return cluster.Refusal(cluster.CodeBadRequest, "%s: this host has the addresses of %s: each node needs a host of its own", u.path, strings.Join(here, " and "))
}

// readSecrets reads those of the secrets beside the file that this host needs.
func (u *upping) readSecrets() error {
	joins, votes := install.SecretFiles(u.path)
	for _, n := range u.File.Nodes {
		of, path := &u.Joins, joins
		if u.Self.Role == cluster.RoleWitness || n.Role == cluster.RoleWitness {
			of, path = &u.Votes, votes
		}
		if n == u.Self || *of != nil {
			continue
		}
		s, err := readShared(path)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%s is missing: write the same secret there on all hosts that are to have it (pgha token generate; the witness has witness.secret alone)", path)
		}
		if err != nil {
			return config.Refusal(err)
		}
		*of = &s
	}
	if u.Joins != nil && u.Votes != nil && u.Joins.ID == u.Votes.ID {
		return errSameSecret
	}
	return nil
}

// gather waits for the other hosts, and makes this one a node.
func (u *upping) gather() error {
	c, p := u.c, u.p
	if isDryRun(c) {
		next, why, _ := u.Look(c.Context)
		if err := refusal(next, why); err != nil {
			return err
		}
		title := map[install.Next]string{install.Wait: "Wait for the other hosts", install.Begin: "Begin the cluster on this host", install.Enter: "Join the cluster"}[next]
		return tellPlan(c, api.Plan{Title: title, Steps: []string{why}})
	}
	answer, err := u.Answer()
	if err != nil {
		return err
	}
	next, members, err := u.wait(time.Now().Add(c.Duration("wait")))
	// The port is the node's own from now on.
	if err := errors.Join(err, answer.Close()); err != nil {
		return err
	}
	if next == install.Begin {
		return u.begin()
	}
	tok, err := u.SecretFor(u.Self.Role).FindToken(c.Context, u.Self.Role, members, patience(c, p))
	if err != nil {
		return err
	}
	in, err := u.flags(joinCommand().Flags, map[string]string{"witness": fmt.Sprint(u.Self.Role == cluster.RoleWitness)})
	if err != nil {
		return err
	}
	j := joining{role: u.Self.Role, ready: func(ctx context.Context, p *progress, paths config.Paths) error {
		s, err := waitJoined(ctx, p, paths, u.Self.Role)
		if err != nil {
			return err
		}
		return u.done(upAnswer{nodeAnswer: answerOf(paths, s, true)})
	}}
	return j.join(in, p, tok)
}

// refusal is the error where waiting does not help.
func refusal(next install.Next, why string) error {
	switch next {
	case install.Refuse:
		return cluster.Refusal(cluster.CodeNameTaken, "%s", why)
	case install.Foreign:
		return cluster.Refusal(cluster.CodeOtherCluster, "%s", why)
	}
	return nil
}

// wait looks at the other hosts until there is something to do for this one.
func (u *upping) wait(deadline time.Time) (install.Next, []string, error) {
	for {
		next, why, members := u.Look(u.c.Context)
		if err := refusal(next, why); err != nil {
			return next, nil, err
		}
		if next != install.Wait {
			u.p.say("%s", why)
			return next, members, nil
		}
		u.p.say("waiting: %s", why)
		if time.Now().After(deadline) {
			return next, nil, cluster.Refusal(cluster.CodeUnreachable, "waited for %s: %s. Nothing was changed: run it again when that is fixed", u.c.Duration("wait"), why)
		}
		select {
		case <-u.c.Context.Done():
			return next, nil, fmt.Errorf("interrupted while waiting: %s. Nothing was changed: run it again", why)
		case <-time.After(time.Second + rand.N(time.Second)): // not all in step
		}
	}
}

// begin makes this host the first node.
func (u *upping) begin() error {
	var offers []offer
	for _, of := range []struct {
		role   cluster.NodeRole
		secret *cluster.SharedSecret
	}{{cluster.RoleData, u.Joins}, {cluster.RoleWitness, u.Votes}} {
		uses := 0
		for _, n := range u.File.Nodes {
			if n.Role == of.role && n != u.Self {
				uses++
			}
		}
		if uses > 0 {
			offers = append(offers, offer{*of.secret, cluster.TokenSpec{Role: of.role, Uses: uses}})
		}
	}
	in, err := u.flags(initCommand().Flags, map[string]string{"cluster": u.File.Cluster})
	if err != nil {
		return err
	}
	return runInit(in, founding{offers: offers, settings: u.File.Settings, ready: func(ctx context.Context, p *progress, paths config.Paths) error {
		s, err := waitWritable(ctx, p, paths)
		if err != nil {
			return err
		}
		return u.done(upAnswer{nodeAnswer: answerOf(paths, s, true)})
	}})
}

// flags are those of init or join as the file has them.
func (u *upping) flags(flags []cli.Flag, values map[string]string) (*cli.Context, error) {
	set := flag.NewFlagSet("up", flag.ContinueOnError)
	for _, f := range flags {
		if err := f.Apply(set); err != nil {
			return nil, fmt.Errorf("take over flags: %w", err)
		}
	}
	values["name"], values["address"] = u.Self.Name, u.Self.Address.String()
	for _, name := range []string{"memory", "no-service", "yes", "json", "wait"} {
		if set.Lookup(name) != nil {
			values[name] = fmt.Sprint(u.c.Value(name))
		}
	}
	for name, v := range values {
		if err := set.Set(name, v); err != nil {
			return nil, fmt.Errorf("take over --%s: %w", name, err)
		}
	}
	in := cli.NewContext(u.c.App, set, u.c)
	in.Command = u.c.Command
	return in, nil
}

// upAnswer is what up tells programs.
type upAnswer struct {
	nodeAnswer
	// Settings are those that were changed, by an edit of the file.
	Settings *api.SettingsResult `json:"settings,omitempty"`
}

// done takes away the secrets, which have done their work, and tells the result.
func (u *upping) done(a upAnswer) error {
	joins, votes := install.SecretFiles(u.path)
	for _, path := range []string{joins, votes} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			u.p.say("note: %s is of no more use, and stays: %v", path, err)
		}
	}
	if u.c.Bool("json") {
		return printJSON(os.Stdout, a)
	}
	if a.Settings != nil {
		printResult(os.Stdout, *a.Settings)
	}
	fmt.Printf("This host is node %s of cluster %q: see pgha status\n", a.Node, a.Cluster)
	return nil
}
