package main

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"pgha/internal/model/cluster"
)

// generateSecret prints a secret for --secret-file.
func generateSecret(c *cli.Context) error {
	text, err := cluster.GenerateSharedSecret()
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, map[string]string{"secret": text})
	}
	fmt.Fprintln(c.App.Writer, text)
	return nil
}
