package main

import (
	"errors"

	"github.com/urfave/cli/v2"

	"pgha/api"
)

func rotateCommand() *cli.Command {
	return &cli.Command{
		Name: "rotate", Usage: "rotate the cluster's passwords or its CA without interrupting sessions",
		Subcommands: []*cli.Command{
			{
				Name: "passwords", Usage: "new passwords for Patroni's API and the HAProxy page, on all data nodes",
				Description: "The database roles that pgha uses log in by certificate and have no passwords.\nA node that is down takes the new ones when it returns.",
				Flags:       []cli.Flag{timeoutFlag, jsonFlag, dryRunFlag},
				Action:      func(c *cli.Context) error { return performAndShowStatus(c, api.OpRotatePasswords, struct{}{}) },
			},
			{
				Name: "ca", Usage: "replace the certificate authority, in three steps: this, then --sign, then --finish",
				Description: "pgha rotate ca           creates a new CA; every node trusts both CAs\n" +
					"pgha rotate ca --sign    reissues all certificates, once clients trust both CAs (pgha cert ca)\n" +
					"pgha rotate ca --finish  stops trusting the old CA\n" +
					"pgha rotate ca --back    undoes the first or the second step\n\n" +
					"Repeat the command to resume a step that was interrupted or is waiting for a node.",
				Flags: append([]cli.Flag{
					&cli.BoolFlag{Name: "sign", Usage: "have the new CA sign all certificates"},
					&cli.BoolFlag{Name: "finish", Usage: "trust the new CA alone"},
					&cli.BoolFlag{Name: "back", Usage: "undo the last step"},
					&cli.BoolFlag{Name: "former-destroyed",
						Usage: "with --finish or --back: the hosts that a recovery left behind are destroyed or were reset"},
				}, operationFlags...),
				Action: rotateCA,
			},
		},
	}
}

func rotateCA(c *cli.Context) error {
	req, question := api.RotateCARequest{Step: api.RotateCAStart}, ""
	stepFlags := 0
	for _, f := range []struct{ flag, step, question string }{
		{"sign", api.RotateCASign, "Clients that verify the server with only the old CA will fail to connect (--back undoes this). " +
			"Do all clients trust both CAs?"},
		{"finish", api.RotateCAFinish, "The old CA will no longer be trusted. This cannot be undone. Continue?"},
		{"back", api.RotateCABack, "Undo the last step of the CA rotation?"},
	} {
		if c.Bool(f.flag) {
			stepFlags++
			req.Step, question = f.step, f.question
		}
	}
	if stepFlags > 1 {
		return errors.New("--sign, --finish and --back exclude each other: give one")
	}
	req.FormerDestroyed = c.Bool("former-destroyed")
	if req.FormerDestroyed && req.Step != api.RotateCAFinish && req.Step != api.RotateCABack {
		return errors.New("--former-destroyed requires --finish or --back, which drop a CA")
	}
	if question != "" {
		if err := confirm(c.Context, canSkipPrompt(c), question); err != nil {
			return err
		}
	}
	return performAndShowStatus(c, api.OpRotateCA, req)
}
