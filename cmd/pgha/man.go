//go:build !urfave_cli_no_docs

package main

import (
	"fmt"

	"github.com/urfave/cli/v2"
)

// manual returns the command that prints the man page. It is used to build packages and is omitted from the packaged binary.
func manual() []*cli.Command {
	return []*cli.Command{{
		Name: "man", Hidden: true, Usage: "print the man page",
		Action: func(c *cli.Context) error {
			page, err := c.App.ToManWithSection(8)
			if err != nil {
				return fmt.Errorf("create the man page: %w", err)
			}
			fmt.Fprint(c.App.Writer, page)
			return nil
		},
	}}
}
