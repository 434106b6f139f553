package main

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"pgha/internal/model/cluster"
)

// generateSecret prints a secret for --secret-file.
func generateSecret(c *cli.Context) error {
	if err := noArgs(c); err != nil {
		return err
	}
	text, err := cluster.NewSharedText()
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return printJSON(os.Stdout, map[string]string{"secret": text})
	}
	fmt.Println(text)
	return nil
}
