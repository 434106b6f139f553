package main

import (
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"pgha/internal/base/host"
	"pgha/internal/host/ufw"
)

func ufwFirewallCommand() *cli.Command {
	return &cli.Command{
		Name: "ufw", Usage: "make this host's ufw accept the nodes and clients that pgha's firewall admits",
		Action: func(c *cli.Context) error {
			if err := host.CheckRoot(); err != nil {
				return err
			}
			if !ufw.Host.Installed() {
				return errors.New("ufw is not installed on this host: pgha firewall show lists each node's other firewalls")
			}
			if err := ufw.Host.AddRule(c.Context); err != nil {
				return err
			}
			fmt.Fprintln(c.App.Writer, "ufw accepts the packets that pgha's firewall admits to pgha's ports. Your deny rules still apply.")
			return nil
		},
	}
}
