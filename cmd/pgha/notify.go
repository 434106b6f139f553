package main

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"pgha/api"
)

func notifyCommand() *cli.Command {
	return &cli.Command{
		Name: "notify", Usage: "send failovers and problems to chat, e-mail or a webhook",
		Subcommands: []*cli.Command{
			{
				Name: "add", ArgsUsage: "[KIND]", Usage: "test and add a target: teams, slack, ntfy, webhook, mail or ping",
				UsageText: "pgha notify add   # asks for the kind and the address\n" +
					"pgha notify add teams --url-file -\n" +
					"pgha notify add mail --smtp smtp.example.com:587 --from db@example.com --to ops@example.com",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "url-file", Usage: "read the target's URL from `FILE`, - for standard input"},
					&cli.StringFlag{Name: "name", Usage: "the target's `NAME`", DefaultText: "its kind"},
					&cli.StringFlag{Name: "proxy-file", Usage: "read the URL of an HTTP or SOCKS5 proxy from `FILE`"},
					&cli.StringFlag{Name: "header-file", Usage: "read a secret HTTP header, such as Authorization: Bearer TOKEN, from `FILE`"},
					&cli.StringFlag{Name: "ca-file", Usage: "also trust the CA certificates in `FILE`"},
					&cli.StringFlag{Name: "smtp", Usage: "mail: the server's `HOST:PORT`"},
					&cli.StringFlag{Name: "tls", Usage: "mail: the `MODE` starttls, implicit or none",
						DefaultText: "starttls; implicit on port 465"},
					&cli.StringFlag{Name: "from", Usage: "mail: the sender's `ADDRESS`"},
					&cli.StringSliceFlag{Name: "to", Usage: "mail: a recipient's `ADDRESS`; can be repeated"},
					&cli.StringFlag{Name: "user", Usage: "mail: log in as `USER`"},
					&cli.StringFlag{Name: "password-file", Usage: "mail: read the password from `FILE`, - for standard input"},
					&cli.BoolFlag{Name: "no-test", Usage: "add the target without a test message"},
					timeoutFlag, jsonFlag, dryRunFlag,
				},
				Action: addNotifyTarget,
			},
			{Name: "list", Usage: "list the targets and their deliveries", Flags: []cli.Flag{jsonFlag},
				Action: queryAction((*api.Local).NotifyTargets, printDeliveries)},
			{Name: "test", ArgsUsage: "[NAME]", Usage: "send a test message from every data node",
				Flags: []cli.Flag{timeoutFlag, jsonFlag, dryRunFlag}, Action: testNotifyTargets},
			{Name: "remove", ArgsUsage: "NAME", Usage: "remove a target", Flags: operationFlags,
				Action: withArg(nameArg, removeNotifyTarget)},
		},
	}
}

func removeNotifyTarget(c *cli.Context, name string) error {
	req := api.NotifyName{Name: name}
	return confirmAndPrint(c, api.OpNotifyRemove, req, func(w io.Writer, removed api.NotifyName) {
		fmt.Fprintf(w, "The target %s was removed.\n", removed.Name)
	})
}

func testNotifyTargets(c *cli.Context) error {
	if c.NArg() > 1 {
		return errors.New("notify test takes at most one NAME: see pgha notify list")
	}
	results, raw, err := perform(c, newProgress(), api.OpNotifyTest, api.NotifyName{Name: c.Args().First()})
	switch {
	case err != nil:
	case c.Bool("json"):
		err = outputJSON(c, raw)
	default:
		err = printDeliveries(c.App.Writer, results)
	}
	if err == nil && slices.ContainsFunc(results, func(d api.NotifyDelivery) bool { return d.Error != "" }) {
		return errors.New("not every test message was delivered")
	}
	if err == nil && !c.Bool("json") {
		fmt.Fprintln(c.App.Writer, "Every test message was sent. Check that they have arrived.")
	}
	return err
}

func printDeliveries(w io.Writer, list []api.NotifyDelivery) error {
	if len(list) == 0 {
		fmt.Fprintln(w, "No notification target is set. To add one: pgha notify add")
		return nil
	}
	t := newTable(w)
	fmt.Fprintln(t, "TARGET\tKIND\tFROM\tLAST ATTEMPT")
	for _, d := range list {
		result := "none"
		if d.Error != "" {
			result = "FAILED: " + api.Printable(d.Error)
		} else if d.Doubt != "" {
			result = "UNCONFIRMED: " + d.Doubt
		} else if !d.Delivered.IsZero() {
			result = "delivered at " + api.TargetTime(d.Delivered)
		}
		if d.Queued > 0 {
			result += fmt.Sprintf(" (%d queued)", d.Queued)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", d.Name, d.Kind, d.Node, result)
	}
	return t.Flush()
}
