package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/ops/findings"
	"pgha/internal/ui/prose"
)

func acknowledgeCommand() *cli.Command {
	return &cli.Command{
		Name: "acknowledge", ArgsUsage: "CODE [SUBJECT]", Usage: "turn a known finding about the application into a note for some time",
		Description: "Without SUBJECT, all present findings with the code are acknowledged. The codes: pgha help conditions\n" +
			"With the code checklist, it skips the item SUBJECT of the checklist in pgha doctor.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "for", Usage: "`TIME`, such as 4h or 7d; 0 ends the acknowledgement"},
			shortTimeoutFlag, jsonFlag, dryRunFlag,
		},
		Action: acknowledge,
	}
}

func acknowledge(c *cli.Context) error {
	if c.NArg() < 1 || c.NArg() > 2 {
		return errors.New("name one code, and at most one subject: pgha status acknowledge --for 7d CODE")
	}
	duration, err := parseDaysOrDuration(c.String("for"))
	if err != nil {
		return errors.New("--for needs a time, such as 4h or 7d")
	}
	req := api.AcknowledgeRequest{Code: api.Code(c.Args().First()), Subject: c.Args().Get(1), For: duration}
	return performAndPrint(c, api.OpAcknowledge, req, func(w io.Writer, changed []api.Acknowledgement) {
		if len(changed) == 0 {
			fmt.Fprintln(w, "No such finding is acknowledged, so nothing has changed.")
		}
		for _, a := range changed {
			fmt.Fprintln(w, findings.Describe(a))
		}
	})
}

func parseDaysOrDuration(text string) (time.Duration, error) {
	number, isDays := strings.CutSuffix(text, "d")
	if !isDays {
		return time.ParseDuration(text)
	}
	days, err := strconv.ParseUint(number, 10, 16)
	return time.Duration(days) * 24 * time.Hour, err
}

// acknowledgeHint names the codes of the findings, which their lines do not show.
func acknowledgeHint(w screen, s api.Status) []string {
	var codes []string
	for _, c := range s.Conditions {
		if c.IsFinding() && c.Severity != api.SeverityNote && !slices.Contains(codes, string(c.Code)) {
			codes = append(codes, string(c.Code))
		}
	}
	if len(codes) == 0 || s.Health != api.Degraded {
		return nil
	}
	return w.wrap("", []prose.Span{
		{Text: "To silence a known finding (" + strings.Join(codes, ", ") + "): "},
		{Text: "pgha status acknowledge --for 7d CODE", Command: true},
	})
}
