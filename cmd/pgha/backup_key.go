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
		Name: "key", Usage: "print the recovery key, which restores the cluster after the loss of all hosts",
		Description: "The key is a single string. Anyone who has it can read all backups and impersonate the cluster: keep it in a\n" +
			"password manager, not on these hosts. To restore on a new host: pgha init --restore-file FILE.",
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
			fmt.Fprintln(os.Stderr, "\n"+
				"Keep this key in a password manager, not on the cluster's hosts: anyone who has it can read all backups.\n"+
				"If all hosts are lost, run on a new host: pgha init --restore-file FILE")
			if k.Problem != "" {
				fmt.Fprintln(os.Stderr, "Warning: a restore with this key would currently be incomplete: "+k.Problem)
			}
			return nil
		},
	}
}
