package main

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"pgha/internal/base/host"
)

// backupKeyCommand returns the command that prints the recovery key, which restores a cluster after the loss of all hosts.
func backupKeyCommand() *cli.Command {
	return &cli.Command{
		Name: "key", Usage: "print the recovery key, which brings the cluster back when all its hosts are lost",
		Description: "The key is one word. Whoever has it can read all backups, and become the cluster: keep it where you keep\n" +
			"passwords, and not on these hosts. With it, on a new host: pgha init --restore-file FILE.",
		Flags: []cli.Flag{jsonFlag},
		Action: func(c *cli.Context) error {
			if err := host.CheckRoot(); err != nil {
				return err
			}
			k, err := localClient().BackupKey(c.Context)
			if err != nil {
				return err
			}
			if c.Bool("json") {
				return outputJSON(c, k)
			}
			fmt.Fprintln(c.App.Writer, k.Key)
			fmt.Fprintln(os.Stderr, "\nKeep this line where you keep passwords, and not on the cluster's hosts: whoever has it can read all backups.\n"+
				"When all hosts are lost, on a new one: pgha init --restore-file FILE")
			if k.Problem != "" {
				fmt.Fprintln(os.Stderr, "For now it would not bring back everything: "+k.Problem)
			}
			return nil
		},
	}
}
