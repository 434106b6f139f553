package main

import (
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/ops/extension"
)

func extensionCommand() *cli.Command {
	return &cli.Command{
		Name: "extension", Usage: "add, list, update and drop the extensions of a database",
		Subcommands: []*cli.Command{
			{Name: "add", ArgsUsage: "DATABASE NAME", Usage: "install an extension on all data nodes, and let the database's owner use it",
				UsageText: "pgha db extension add shop postgis", Action: changeExtension(api.OpExtensionAdd),
				Flags: append([]cli.Flag{
					&cli.StringFlag{Name: "package", Usage: "install the extension from `PACKAGE`, such as postgresql-15-rum"},
					&cli.StringFlag{Name: "schema", Usage: "create the extension in a `SCHEMA` of its own", DefaultText: "public"},
				}, operationFlags...)},
			{Name: "list", ArgsUsage: "[DATABASE]", Usage: "list the extensions and their updates",
				Flags: []cli.Flag{jsonFlag}, Action: listExtensions},
			{Name: "update", ArgsUsage: "DATABASE NAME", Usage: "update an extension to the version of its installed package",
				Flags: operationFlags, Action: changeExtension(api.OpExtensionUpdate)},
			{Name: "drop", ArgsUsage: "DATABASE NAME", Usage: "drop an extension with its tables, unless other objects depend on it",
				Flags: operationFlags, Action: changeExtension(api.OpExtensionDrop)},
		},
	}
}

// changeExtension asks before an update or a drop, and before an addition that restarts PostgreSQL.
func changeExtension(op api.Op[api.ExtensionRequest, api.ExtensionRequest]) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.NArg() != 2 {
			return fmt.Errorf("%s needs a DATABASE and a NAME: see %s --help", commandName(c), c.Command.HelpName)
		}
		req := api.ExtensionRequest{Database: c.Args().Get(0), Name: c.Args().Get(1),
			Package: c.String("package"), Schema: c.String("schema")}
		if !canSkipPrompt(c) {
			p, err := fetchPlan(c.Context, op, req)
			if err == nil && (op != api.OpExtensionAdd || p.Clients != "") {
				err = confirm(c.Context, false, p.String()+"Continue?")
			}
			if err != nil {
				return err
			}
		}
		return performAndPrint(c, op, req, nil)
	}
}

func listExtensions(c *cli.Context) error {
	if c.NArg() > 1 {
		return fmt.Errorf("%s takes at most one DATABASE", commandName(c))
	}
	req := api.ExtensionRequest{Database: c.Args().First()}
	return performAndPrint(c, api.OpExtensionList, req, func(w io.Writer, all []api.Extension) {
		t := newTable(w)
		fmt.Fprintln(t, "DATABASE\tEXTENSION\tVERSION\tSCHEMA")
		for _, e := range all {
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", api.Printable(e.Database), e.Name, e.Version, api.Printable(e.Schema))
		}
		_ = t.Flush() // like the other output of operations
		for _, e := range all {
			if e.Update != "" {
				fmt.Fprintf(w, "\nVersion %s of %s is available: %s\n", e.Update, e.Name, extension.UpdateCommand(e.Database, e.Name))
			}
		}
	})
}
