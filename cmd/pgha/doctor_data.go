package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/ui/doctor"
)

// verifyData implements pgha doctor --data.
func verifyData(c *cli.Context) error {
	if c.Bool("fix") {
		return errors.New("--data only verifies; to repair the data: " + api.RepairCommand)
	}
	if c.IsSet("node") {
		return errors.New("--data compares all data nodes: omit --node")
	}
	report, raw, err := runOperation(c.Context, api.OpVerifyData, struct{}{}, 0, stepPrinter(isVerbose(c), newProgress().printf))
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = outputJSON(c, raw)
	} else {
		printDataReport(c.App.Writer, report)
	}
	if code := dataExitCode(report); err == nil && code != 0 {
		return exitError{code: code}
	}
	return err
}

func dataExitCode(report api.DataReport) (code int) {
	for _, data := range report.Nodes {
		if data.IsDamaged() {
			return doctor.Critical.ExitCode()
		}
		if data.NotVerified != "" || data.NoChecksums {
			code = doctor.Warning.ExitCode()
		}
	}
	return code
}

func printDataReport(w io.Writer, report api.DataReport) {
	var isDamaged, lacksChecksums bool
	for _, data := range report.Nodes {
		fmt.Fprintln(w, data.Summary())
		for _, finding := range data.Damage {
			fmt.Fprintln(w, "  "+api.Printable(finding.String()))
		}
		isDamaged = isDamaged || data.IsDamaged()
		lacksChecksums = lacksChecksums || data.NoChecksums
	}
	if len(report.NotChecked) > 0 {
		fmt.Fprintln(w, "Not checked (pgha help verification):")
	}
	for _, subject := range report.NotChecked {
		fmt.Fprintln(w, "  "+api.Printable(subject))
	}
	if isDamaged {
		printToDo(w, []string{"repair it: " + api.RepairCommand})
	}
	if lacksChecksums {
		printToDo(w, []string{"turn checksums on: pgha help checksums"})
	}
}
