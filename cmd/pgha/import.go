package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/base/textfile"
	"pgha/internal/model/config"
)

func importCommand() *cli.Command {
	timeout := &cli.DurationFlag{Name: timeoutFlag.Name, Usage: timeoutFlag.Usage, DefaultText: noTimeout}
	flags := func(own ...cli.Flag) []cli.Flag { return append(own, timeout, yesFlag, jsonFlag, dryRunFlag) }
	database := &cli.StringFlag{Name: "db", Usage: "the `NAME` of the database, if several imports are unfinished"}
	skipCounts := &cli.BoolFlag{Name: "skip-counts", Usage: "do not compare the copy with the source, for a shorter cutover"}
	verify := &cli.BoolFlag{Name: "verify", Usage: "rehearse the comparison with the source, and estimate the downtime"}
	return &cli.Command{
		Name: "import", Usage: "copy a database from another PostgreSQL server into this cluster", Action: startImport,
		UsageText: "pgha import --from-file source.url --check\npgha import --from-file source.url\npgha import finish",
		Flags: flags(
			&cli.StringFlag{Name: "from-file", Usage: "read the source's postgresql:// URL from `FILE`, - for standard input"},
			&cli.StringFlag{Name: "db", Usage: "the `NAME` of the new database", DefaultText: "the source's name"},
			&cli.BoolFlag{Name: "check", Usage: "list the obstacles and change nothing"},
			&cli.BoolFlag{Name: "offline", Usage: "dump and restore in one step, while the application is stopped"},
			&cli.StringSliceFlag{Name: "skip-extension", Usage: "leave out the extension `NAME`"},
			&cli.StringFlag{Name: "locale", Usage: "the `LOCALE` of the new database", DefaultText: "the source's"},
			skipCounts,
		),
		Subcommands: []*cli.Command{
			{
				Name: "status", Usage: "show the progress of unfinished imports", Flags: []cli.Flag{verify, timeout, jsonFlag},
				Action: func(c *cli.Context) error {
					if c.Bool("verify") {
						return performAndPrint(c, api.OpImportVerify, struct{}{}, printImports)
					}
					return performAndPrint(c, api.OpImportStatus, struct{}{}, printImports)
				},
			},
			{
				Name: "finish", Usage: "copy the remaining data and open the database to clients", Action: endImport(api.OpImportFinish),
				Flags: flags(database, skipCounts),
			},
			{
				Name: "abort", Usage: "delete the unfinished copy, and its slot on the source", Action: endImport(api.OpImportAbort),
				Flags: flags(database, &cli.BoolFlag{Name: "force", Usage: "end the import even if the slot remains on the source"}),
			},
		},
	}
}

// readSourceURL does not repeat path in its errors: the operator may have given the URL itself.
func readSourceURL(c *cli.Context, path string) (url string, err error) {
	if isTypedInput(path) {
		return askForSourceURL(c)
	}
	file := os.Stdin
	if path != "-" {
		if file, err = os.Open(path); err != nil {
			return "", fmt.Errorf("--from-file needs a file that contains the source's URL: %w", errors.Unwrap(err))
		}
		defer func() { _ = file.Close() }() // read-only
	}
	data, err := io.ReadAll(io.LimitReader(file, 64<<10)) // the daemon refuses far shorter URLs
	if err != nil {
		return "", fmt.Errorf("read the source's URL: %w", err)
	}
	if url, err = textfile.Decode(data); err != nil {
		return "", fmt.Errorf("the file with the source's URL %w", err)
	}
	return url, nil
}

func askForSourceURL(c *cli.Context) (string, error) {
	s, err := checkDataNodeBeforeAsking(c.Context)
	if err != nil {
		return "", err
	}
	if !c.Bool("check") && s.Leader != "" && s.Leader != s.SeenBy {
		return "", fmt.Errorf("this command loads data into the primary: run it on %s", s.Leader)
	}
	return readSecretFile(c.Context, "-", "Source, as postgresql://USER:PASSWORD@HOST/DATABASE")
}

func startImport(c *cli.Context) (err error) {
	path := c.String("from-file")
	if path == "" && isTerminal(os.Stdin) {
		path = "-"
	}
	if c.NArg() > 0 || path == "" {
		return errors.New("import needs --from-file FILE with the source's URL, or one of status, finish and abort: see pgha help migration")
	}
	req := api.ImportRequest{
		Database: c.String("db"), Offline: c.Bool("offline"), SkipExtensions: c.StringSlice("skip-extension"),
		Locale: c.String("locale"), SkipCounts: c.Bool("skip-counts"),
	}
	if req.SkipCounts && !req.Offline {
		return errors.New("--skip-counts applies to the cutover: use it with --offline, or with pgha import finish")
	}
	req.Source, err = readSourceURL(c, path)
	if err != nil {
		return err
	}
	if c.Bool("check") && !isDryRun(c) {
		return checkImport(c, req)
	}
	return confirmAndPrint(c, api.OpImport, req, printImportResult)
}

func printImportResult(w io.Writer, i api.Import) {
	name := api.Printable(i.Database)
	switch i.Phase {
	case api.ImportComplete:
		fmt.Fprintf(w, "The database %s is imported, and open to clients. To connect:\n  pgha db url %s\n", name, remedy.Quote(name))
	case api.ImportAborting:
		fmt.Fprintf(w, "The import of %s is aborted. The source's data is unchanged.\n", name)
	default:
		fmt.Fprintf(w, "The database %s follows the source. To cut over, stop the application, then:\n  pgha import finish\n", name)
	}
}

func checkImport(c *cli.Context, req api.ImportRequest) error {
	found, raw, err := perform(c, newProgress(), api.OpImportCheck, req)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = outputJSON(c, raw)
	} else {
		printImportCheck(c.App.Writer, found)
	}
	if err == nil && len(found.Obstacles) > 0 {
		return exitError{code: 1}
	}
	return err
}

func printImportCheck(out io.Writer, found api.ImportCheck) {
	fmt.Fprintf(out, "%s: PostgreSQL %s, %s, %d tables\n", found.Source, found.Version, config.FormatBytes(found.Bytes), found.Tables)
	for _, text := range found.Obstacles {
		fmt.Fprintln(out, "STOP ", text)
	}
	for _, text := range found.Notes {
		fmt.Fprintln(out, "note ", text)
	}
	if len(found.Obstacles) == 0 {
		fmt.Fprintln(out, "The check found no obstacle.")
	} else {
		fmt.Fprintln(out, "The import cannot start: correct each line marked STOP, then check again.")
	}
}

func endImport(op api.Op[api.ImportEndRequest, api.Import]) cli.ActionFunc {
	return func(c *cli.Context) error {
		if parent := c.Lineage()[1]; parent.IsSet("db") || parent.Bool("check") || parent.Bool("skip-counts") {
			return fmt.Errorf("put --db and --skip-counts after %s, and use --dry-run instead of --check", c.Command.Name)
		}
		req := api.ImportEndRequest{Database: c.String("db"), SkipCounts: c.Bool("skip-counts"), Force: c.Bool("force")}
		return confirmAndPrint(c, op, req, printImportResult)
	}
}

func printImports(out io.Writer, all []api.Import) {
	if len(all) == 0 {
		fmt.Fprintln(out, "There is no unfinished import.")
	}
	for _, i := range all {
		fmt.Fprintf(out, "%s from %s: %s, started %s\n",
			api.Printable(i.Database), i.Source, i.Phase, i.Started.Local().Format(time.DateTime))
		if i.Tables > 0 || i.RetainedBytes > 0 {
			fmt.Fprintf(out, "  %d of %d tables copied, %s behind; slot %s retains %s of WAL on the source\n",
				i.TablesCopied, i.Tables, config.FormatBytes(i.LagBytes), i.Slot, config.FormatBytes(i.RetainedBytes))
		}
		if c := i.Comparison; c != nil {
			fmt.Fprintf(out, "  The cutover needs about %.0f s, plus the copy of %s that is not replicated and the refresh of materialized views.\n",
				c.DowntimeSeconds, config.FormatBytes(c.PendingBytes))
			fmt.Fprintf(out, "  The comparison took %.1f s. Equal: %d. Different: %d.\n", c.Seconds, c.Equal, len(c.Different))
			for _, text := range c.Different {
				fmt.Fprintln(out, "  Different, which is normal while the application writes to it:", api.Printable(text))
			}
		}
		if i.Problem != "" {
			fmt.Fprintln(out, "  Problem:", i.Problem)
		}
	}
}
