package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
)

var allowEvenFlag = &cli.BoolFlag{Name: "allow-even", Usage: "accept that an even number of etcd voters remains"}

func memberCommand() *cli.Command {
	return &cli.Command{
		Name: "member", Category: "cluster", Usage: "show, remove and replace the cluster's nodes",
		Subcommands: []*cli.Command{
			{Name: "list", Usage: "show the nodes, and what in the cluster belongs to none",
				Flags: []cli.Flag{jsonFlag}, Action: listMembers},
			{
				Name: "remove", Usage: "take another node out of the cluster, dead or alive", ArgsUsage: "NAME",
				Description: "The primary switches over first. A node that answers stops its PostgreSQL; one that does not is told when it comes back.\n" +
					"What is left of a node that is none, by the name or the id that pgha member list shows, goes too.",
				Flags:  append([]cli.Flag{allowEvenFlag}, operationFlags...),
				Action: removeMember,
			},
			{
				Name: "replace", Usage: "make the token with which a new node takes the place of one that is gone for good", ArgsUsage: "NAME",
				Description: "The old node is taken out in the moment in which the new one joins, be it with the same name and address or with others.\n" +
					"If the old one answers again before that, the join is refused.",
				UsageText: "pgha member replace n2   # on a node that runs\n" +
					"pgha join TOKEN   # on the new host",
				Flags: append([]cli.Flag{
					&cli.BoolFlag{Name: "witness", Usage: "the node to replace is a witness"},
					&cli.DurationFlag{Name: "ttl", Usage: "how long the token can be used, as 30m or 24h", Value: cluster.DefaultTokenTTL},
				}, timeoutFlag, jsonFlag, dryRunFlag),
				Action: replaceMember,
			},
		},
	}
}

func nodeNameArg(c *cli.Context) (string, error) {
	if c.NArg() != 1 {
		return "", fmt.Errorf("%s needs one node's NAME: see pgha member list", commandName(c))
	}
	return c.Args().First(), nil
}

func listMembers(c *cli.Context) error {
	l, err := localClient().MemberList(c.Context)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, l)
	}
	printMembers(c.App.Writer, l)
	return nil
}

func printMembers(w io.Writer, l api.MemberList) {
	t := newTable(w)
	fmt.Fprintln(t, "NAME\tROLE\tADDRESS\tVERSION\tSTATE\tETCD\tSINCE")
	for _, m := range l.Members {
		etcd := m.Etcd
		if m.EtcdLeader {
			etcd += " (leader)"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", m.Name, cmp.Or(m.Postgres, string(m.Role)), m.Address,
			cmp.Or(m.Version, "-"), m.State, etcd, m.Since.Local().Format(time.DateTime))
	}
	_ = t.Flush() // a write error cannot be reported here
	for _, g := range l.Ghosts {
		fmt.Fprintf(w, "\n%s\n  -> %s\n", g.What, g.Mend)
	}
	if len(l.Former) == 0 {
		return
	}
	fmt.Fprintln(w, "\nMembers once:")
	t = newTable(w)
	for _, f := range l.Former {
		fmt.Fprintf(t, "  %s\t%s\t%s\tuntil %s\t%s (%s)\n",
			f.Name, f.Role, f.Addr, f.RemovedAt.Local().Format(time.DateTime), f.Why, cmp.Or(f.By, "by itself"))
	}
	_ = t.Flush()
}

func removeMember(c *cli.Context) error {
	name, err := nodeNameArg(c)
	if err != nil {
		return err
	}
	req := api.MemberRemoveRequest{Name: name, AllowEven: c.Bool("allow-even")}
	return confirmAndPerform(c, api.OpMemberRemove, req)
}

func replaceMember(c *cli.Context) error {
	name, err := nodeNameArg(c)
	if err != nil {
		return err
	}
	if c.Duration("ttl") <= 0 {
		return errors.New("--ttl must be more than nothing: leave it out for a day")
	}
	req := api.MemberReplaceRequest{Name: name, TTL: c.Duration("ttl")}
	if c.Bool("witness") {
		req.Role = cluster.RoleWitness
	}
	a, _, err := performAndDecode(c, newProgress(), api.OpMemberReplace, req)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, a)
	}
	join := "pgha join "
	if a.Role == cluster.RoleWitness {
		join += "--witness "
	}
	fmt.Fprintf(c.App.Writer, "On the new host:\n\n%s%s\n\n%s is taken out when it joins. The token can be used until %s. Its id is %s.\n",
		join, a.Token, name, a.Expires.Local().Format("2006-01-02 15:04"), a.ID)
	return nil
}
