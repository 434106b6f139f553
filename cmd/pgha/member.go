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

var allowEvenFlag = &cli.BoolFlag{Name: "allow-even", Usage: "accept that an even number of nodes will vote"}

func memberCommand() *cli.Command {
	return &cli.Command{
		Name: "member", Usage: "show, remove and replace the cluster's nodes",
		Subcommands: []*cli.Command{
			{Name: "list", Usage: "list the nodes and any orphaned entries",
				Flags: []cli.Flag{jsonFlag}, Action: queryAction((*api.Local).MemberList, printMembers)},
			{
				Name: "remove", Usage: "remove another node from the cluster, whether or not it is running", ArgsUsage: "NAME",
				Description: "A primary switches over first. A reachable node stops its PostgreSQL; " +
					"an unreachable node is notified when it comes back.\n" +
					"To remove an orphaned entry, give the name or ID that pgha member list shows.",
				Flags:  append([]cli.Flag{allowEvenFlag}, operationFlags...),
				Action: withArg(nodeNameArg, removeMember),
			},
			{
				Name: "replace", Usage: "create a join token for a host that replaces a lost node", ArgsUsage: "NAME",
				Description: "The old node is removed when the new one joins, with the same or a different name and address.\n" +
					"If the old node answers again before that, the join is refused.",
				UsageText: "pgha member replace n2   # on a node that runs\n" +
					"pgha join TOKEN   # on the new host",
				Flags: append([]cli.Flag{
					&cli.BoolFlag{Name: "witness", Usage: "the node to replace is a witness"},
					&cli.DurationFlag{Name: "ttl", Usage: "how long the token is valid, such as 30m or 24h",
						Value: cluster.DefaultTokenTTL},
				}, timeoutFlag, jsonFlag, dryRunFlag),
				Action: withArg(nodeNameArg, replaceMember),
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

func printMembers(w io.Writer, l api.MemberList) error {
	t := newTable(w)
	header, tab := "NAME\tROLE\tADDRESS\tVERSION\tSTATE\tETCD\tSINCE", ""
	if len(l.Members) > 0 && l.Members[0].Site != "" {
		header, tab = header+"\tSITE", "\t"
	}
	fmt.Fprintln(t, header)
	for _, m := range l.Members {
		etcd := m.Etcd
		if m.EtcdLeader {
			etcd += " (leader)"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", m.Name, cmp.Or(m.Postgres, string(m.Role)), m.Address,
			cmp.Or(m.Version, "-"), m.State, etcd, m.Since.Local().Format(time.DateTime)+tab+m.Site)
	}
	_ = t.Flush() // a write error cannot be reported here
	for _, g := range l.Ghosts {
		say(w, "\n%s\n  -> %s", g.What, g.Mend)
	}
	if len(l.Former) == 0 {
		return nil
	}
	fmt.Fprintln(w, "\nFormer members:")
	t = newTable(w)
	for _, f := range l.Former {
		fmt.Fprintf(t, "  %s\t%s\t%s\tuntil %s\t%s (%s)\n",
			f.Name, f.Role, f.Addr, f.RemovedAt.Local().Format(time.DateTime), f.Why, cmp.Or(f.By, "automatically"))
	}
	_ = t.Flush()
	return nil
}

func removeMember(c *cli.Context, name string) error {
	name = nameToRemove(c.Context, name)
	return confirmAndPerform(c, api.OpMemberRemove, api.MemberRemoveRequest{Name: name, AllowEven: c.Bool("allow-even")})
}

func replaceMember(c *cli.Context, name string) error {
	if c.Duration("ttl") <= 0 {
		return errors.New("--ttl must be positive: the default is one day")
	}
	req := api.MemberReplaceRequest{Name: name, TTL: c.Duration("ttl")}
	if c.Bool("witness") {
		req.Role = cluster.RoleWitness
	}
	a, _, err := perform(c, newProgress(), api.OpMemberReplace, req)
	if err != nil {
		return err
	}
	join := "pgha join "
	if a.Role == cluster.RoleWitness {
		join += "--witness "
	}
	return outputResult(c, a, "On the new host:\n\n%s%s\n\n"+
		"%s is removed when the new host joins. The token can be used until %s. Its id is %s.\n",
		join, a.Token, name, a.Expires.Local().Format("2006-01-02 15:04"), a.ID)
}
