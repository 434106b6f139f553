//go:build !urfave_cli_no_docs

package main

import (
	"fmt"

	"github.com/urfave/cli/v2"
)

// manual is the command that prints the man page. It is in the program that makes packages,
// and not in them.
func manual() []*cli.Command {
	return []*cli.Command{{
		Name: "man", Hidden: true, Usage: "print the man page",
		Action: func(c *cli.Context) error {
			page, err := c.App.ToManWithSection(8)
			if err != nil {
				return fmt.Errorf("make the man page: %w", err)
			}
			fmt.Fprint(c.App.Writer, page)
			return nil
		},
	}}
}
