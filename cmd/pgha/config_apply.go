package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/textfile"
)

// exportConfig prints all settings in the form that config apply takes.
func exportConfig(c *cli.Context) error {
	doc, err := localClient().SettingsDocument(c.Context)
	if err != nil {
		return err
	}
	fmt.Fprint(c.App.Writer, doc.Text)
	return nil
}

// applyConfig replaces all settings with the contents of a file.
func applyConfig(c *cli.Context) error {
	if c.NArg() != 1 {
		return errors.New("config apply needs one FILE with all settings, - for standard input: " +
			"pgha config export prints the current settings")
	}
	text, err := textfile.Read(c.Args().First())
	if err != nil {
		return err
	}
	if strings.TrimSpace(text) == "" {
		return fmt.Errorf("%s is empty: pgha config export prints a valid file", c.Args().First())
	}
	return confirmAndChangeConfig(c, api.SettingsRequest{Document: text})
}
