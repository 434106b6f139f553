package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/textfile"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

func backupCommand() *cli.Command {
	flags := []cli.Flag{timeoutFlag, yesFlag, jsonFlag, dryRunFlag}
	return &cli.Command{
		Name:  "backup",
		Usage: "show and manage backups and the point-in-time recovery window",
		Flags: []cli.Flag{jsonFlag},
		Action: func(c *cli.Context) error {
			b, err := backupStatus(c)
			if err != nil {
				return err
			}
			if c.Bool("json") {
				return outputJSON(c, b)
			}
			printBackups(c.App.Writer, b, time.Now())
			return nil
		},
		Subcommands: []*cli.Command{
			{
				Name: "on", ArgsUsage: "[STORE]",
				Usage: "enable backups and WAL archiving, and take the first backup",
				UsageText: "pgha backup on   # on the data nodes' own disks\n" +
					"pgha backup on sftp://USER@HOST/PATH   # on any SSH server\n" +
					"pgha backup on --keep 30 azure://ACCOUNT/CONTAINER   # asks for the key",
				Description: "Without STORE, backups are kept on the data nodes' own disks and are lost with these hosts.\n" +
					"STORE is the backup repository: sftp://USER@HOST[:PORT]/PATH, file:///DIRECTORY (mounted on all data nodes),\n" +
					"azure://ACCOUNT/CONTAINER[/PATH] or s3://BUCKET[/PATH]?region=REGION. For MinIO and the like, add endpoint=HOST.",
				Flags: append([]cli.Flag{
					&cli.StringFlag{Name: "key-file", Usage: "read the repository's access key (S3: ID:SECRET) from `FILE`, " +
						"- for standard input",
						DefaultText: "prompt; for SFTP, pgha's own key"},
					&cli.StringFlag{Name: hostKeyFlag, Usage: "trust the SSH server whose host key has this `FINGERPRINT`"},
					&cli.BoolFlag{Name: "identity", Usage: "use the Azure VMs' managed identity instead of a key"},
					&cli.StringFlag{Name: "client-id", Usage: "with --identity: the identity's client `ID`, if the VM has several"},
					&cli.StringFlag{Name: "at", Usage: "take the daily backup after `TIME`, in the host's time zone",
						DefaultText: "02:00"},
					&cli.StringFlag{Name: "full", Usage: "take a full backup on these `DAYS`, such as sun,wed",
						DefaultText: "sun; for local backups sun,wed"},
					&cli.IntFlag{Name: "keep", Usage: "retention period in `DAYS`", DefaultText: "14; for local backups 3"},
					&cli.BoolFlag{Name: "restart", Usage: "restart PostgreSQL first if WAL archiving requires a restart"},
				}, flags...),
				Action: runBackupOn,
			},
			{
				Name: "now", Usage: "take an incremental backup now",
				Flags:  append([]cli.Flag{&cli.BoolFlag{Name: "full", Usage: "take a full backup"}}, flags...),
				Action: runBackupNow,
			},
			{Name: "list", Usage: "list the backups in the repository", Flags: []cli.Flag{jsonFlag},
				Action: queryAction((*api.Local).BackupList, printBackupList)},
			{Name: "off", Usage: "disable backups; existing backups are kept", Flags: flags, Action: runBackupOff},
			backupCheckCommand(), backupPointCommand(), backupKeyCommand(),
		},
	}
}

func backupStatus(c *cli.Context) (*api.Backups, error) {
	s, err := localClient().Status(c.Context)
	return cmp.Or(s.Backups, &api.Backups{}), err
}

func printBackups(w io.Writer, b *api.Backups, now time.Time) {
	out := screenOf(w)
	if !b.On {
		out.printLines(out.labeled("Backups  ", b.OffText()))
		if len(b.Disks) > 0 {
			fmt.Fprintf(w, "Earlier backups are on %s.\n", b.Place())
		} else if b.Store != "" {
			fmt.Fprintf(w, "Earlier backups are in %s.\n", b.Store)
		}
		return
	}
	for i, line := range b.Lines(now) {
		out.printLines(out.labeled(fmt.Sprintf("%-9s", []string{"Backups", ""}[min(i, 1)]), line))
	}
	if b.Waiting > 0 {
		fmt.Fprintf(w, "         %d WAL files are waiting to be archived, the oldest for %s\n", b.Waiting, api.Age(now.Sub(b.WaitingSince)))
	}
	printToDo(w, b.ToDo(now))
	if b.Problem != "" {
		printToDo(w, []string{b.Problem})
	}
}

func runBackupOn(c *cli.Context) error {
	if c.NArg() > 1 {
		return errors.New("backup on takes one STORE at most: " + pgbackrest.StoreForms)
	}
	req := api.BackupOnRequest{At: c.String("at"), Full: c.String("full"), Keep: c.Int("keep"),
		Identity: c.Bool("identity"), ClientID: c.String("client-id")}
	repo := pgbackrest.Store{Kind: pgbackrest.Directory}
	if c.Args().Present() {
		var err error
		if repo, err = pgbackrest.ParseStore(c.Args().First()); err != nil {
			return err
		}
		req.Store = repo.String()
	}
	if err := pgbackrest.CheckIdentity(repo.Kind, req.Identity, req.ClientID, c.IsSet("key-file")); err != nil {
		return err
	}
	if repo.Kind != pgbackrest.Directory && !req.Identity {
		text, err := readRepoKey(c.Context, c.String("key-file"), repo.Kind)
		if err != nil {
			return err
		}
		req.KeyID, req.Key, err = parseRepoKey(text, repo.Kind)
		if err != nil {
			return err
		}
		// The daemon checks this too, but only after --restart has restarted PostgreSQL.
		if err := (pgbackrest.Key{Secret: req.Key}).CheckForBackups(time.Now()); err != nil {
			return err
		}
	} else if c.String("key-file") != "" {
		return errors.New("a directory has no key: leave out --key-file")
	}
	hostKey, err := hostKeyToConfirm(c, repo)
	if err != nil {
		return err
	}
	req.HostKey = hostKey
	if c.Bool("restart") {
		restarted, err := enableArchiving(c)
		if err != nil {
			return err
		}
		if restarted {
			return runBackupOperation(c, api.OpBackupOn, req) // confirmed with the restart
		}
	}
	if err := confirmPlan(c, api.OpBackupOn, req); err != nil {
		return err
	}
	return runBackupOperation(c, api.OpBackupOn, req)
}

// enableArchiving restarts PostgreSQL with archive_mode=on and reports whether a restart was needed.
func enableArchiving(c *cli.Context) (bool, error) {
	v, err := localClient().Settings(c.Context)
	if err != nil {
		return false, err
	}
	changes := archiveChanges(v.Values)
	if len(changes) == 0 {
		return false, nil
	}
	const question = "Enabling backups needs a rolling restart of PostgreSQL, with a switchover. Continue?"
	if err := confirmAndOutlive(c.Context, canSkipPrompt(c), question); err != nil {
		return false, err
	}
	p := newProgress()
	if _, _, err := perform(c, p, api.OpConfig, api.SettingsRequest{Changes: changes}); err != nil {
		return false, err
	}
	if _, _, err := perform(c, p, api.OpRestart, api.RestartRequest{Rolling: true, Pending: true}); err != nil {
		return false, fmt.Errorf("archive_mode=on needs a restart of PostgreSQL, which failed: %w", err)
	}
	return true, nil
}

// archiveChanges returns the changes that enable WAL archiving after a restart, or nil if it is already enabled. A custom
// archive_command is kept, and reported later.
func archiveChanges(current []config.Value) []config.Change {
	const mode, command = config.ParameterPrefix + "archive_mode", config.ParameterPrefix + "archive_command"
	var out []config.Change
	hasCustomCommand := false
	for _, v := range current {
		switch {
		case v.Key == mode && (v.Value != "on" || len(v.Restart) > 0):
			out = []config.Change{{Key: mode, Value: "on"}}
		case v.Key == command && !v.Quiet:
			hasCustomCommand = true
		}
	}
	if len(out) > 0 && !hasCustomCommand {
		out = append(out, config.Change{Key: command, Value: patroni.NoopArchiveCommand})
	}
	return out
}

// runBackupOperation runs op and then prints its result.
func runBackupOperation[In, Out any](c *cli.Context, op api.Op[In, Out], req In) error {
	began := time.Now()
	result, raw, err := perform(c, newProgress(), op, req)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, raw)
	}
	backupResult, _ := any(result).(api.BackupResult) // backup off has no result
	// If another node ran the operation, the local status lags briefly.
	for deadline := time.Now().Add(backupStatusTimeout); ; time.Sleep(200 * time.Millisecond) {
		b, err := backupStatus(c)
		if err != nil {
			return fmt.Errorf("%s is done, but the status cannot be read: %w", commandName(c), err)
		}
		if b.Looked.Before(began) {
			b.Problem = "" // the operation has succeeded since
		}
		if reflectsResult(b, backupResult) || time.Now().After(deadline) {
			printBackupResult(c.App.Writer, b, time.Now(), isVerbose(c))
			return nil
		}
	}
}

// printBackupResult ends a command that has taken a backup, or turned backups off.
func printBackupResult(w io.Writer, b *api.Backups, now time.Time, verbose bool) {
	if verbose || !b.On || b.LastFull == nil {
		printBackups(w, b, now)
		return
	}
	place := "in " + b.Store
	if len(b.Disks) > 0 {
		place = "on " + b.Place()
	}
	say(w, "Backups are %s, and restore any time from %s on.", api.Printable(place), api.TargetTime(b.From))
	printToDo(w, slices.Concat(b.ToDo(now), b.KeyConditions().Lines()))
	if b.Problem != "" {
		printToDo(w, []string{b.Problem})
	}
}

// reflectsResult reports whether the backup status b already shows an operation's result.
func reflectsResult(b *api.Backups, result api.BackupResult) bool {
	if result.Node == "" {
		return !b.On
	}
	return b.On && b.Last != nil && b.Last.Label >= result.Backup.Label // labels sort by time
}

// backupStatusTimeout bounds the wait for a backup to appear in the local status.
const backupStatusTimeout = 10 * time.Second

// readRepoKey reads a repository's access key from file, or prompts for it. An empty result keeps the previous key.
func readRepoKey(ctx context.Context, file string, kind pgbackrest.Kind) (string, error) {
	var text string
	var err error
	switch {
	case pgbackrest.LooksLikeKey(file):
		return "", errors.New("--key-file takes a file name, not the key: save the key in a file, or use - for standard input")
	case file != "" && (kind == pgbackrest.SFTP || !isTypedInput(file)): // an SSH key has several lines
		text, err = textfile.Read(file)
	case !isTerminal(os.Stdin), kind == pgbackrest.SFTP:
		return "", nil
	default:
		question := "Account key, SAS token, SAS URL or connection string (empty keeps a saved key): "
		if kind == pgbackrest.S3 {
			question = "S3 access key as ID:SECRET (not shown; empty keeps a saved key): "
		}
		text, err = askSecret(ctx, question)
	}
	if errors.Is(err, errDeclined) {
		return "", err
	}
	if err != nil {
		return "", fmt.Errorf("read the repository's access key: %w", err)
	}
	if key := strings.TrimSpace(text); key != "" || file == "" {
		return key, nil
	}
	return "", errors.New("there is no key in the file")
}

// parseRepoKey extracts the ID and secret from a user-supplied access key. Only S3 keys have an ID.
func parseRepoKey(text string, kind pgbackrest.Kind) (id, secret string, err error) {
	if text == "" {
		return "", "", nil
	}
	if kind == pgbackrest.Azure {
		secret, err = pgbackrest.ParseAzureKey(text)
		return "", secret, err
	}
	if kind == pgbackrest.SFTP {
		secret, err = pgbackrest.ParseSSHKey(text)
		return "", secret, err
	}
	id, text, ok := strings.Cut(text, ":")
	if !ok || id == "" {
		return "", "", errors.New("an S3 key must have the form ID:SECRET")
	}
	if text == "" || strings.ContainsAny(text, "\r\n") {
		return "", "", errors.New("the key must be one line and not empty")
	}
	return id, text, nil
}

func runBackupNow(c *cli.Context) error {
	return runBackupOperation(c, api.OpBackupNow, api.BackupRequest{Full: c.Bool("full")})
}

func runBackupOff(c *cli.Context) error {
	if err := confirmPlan(c, api.OpBackupOff, struct{}{}); err != nil {
		return err
	}
	return runBackupOperation(c, api.OpBackupOff, struct{}{})
}

func printBackupList(w io.Writer, list []api.Backup) error {
	if len(list) == 0 {
		fmt.Fprintln(w, "There is no backup yet: pgha backup now")
		return nil
	}
	t := newTable(w, "NEEDS", "TIMELINE", "BACKUP", "TOOK")
	nodeColumn := ""
	if list[0].Node != "" {
		nodeColumn = "ON\t"
	}
	fmt.Fprintln(t, nodeColumn+"BACKUP\tKIND\tENDED\tTOOK\tDATABASE\tSTORED\tTIMELINE\tNEEDS\t")
	for _, b := range list {
		var notes []string
		if b.Damaged {
			notes = append(notes, "(the database had damaged pages)")
		}
		if b.Suspect != "" {
			notes = append(notes, "(SUSPECT: "+b.Suspect+")")
		}
		if b.DamagedWAL != "" {
			notes = append(notes, "(the WAL file "+b.DamagedWAL+" is damaged in this repository)")
		}
		if nodeColumn != "" {
			fmt.Fprint(t, b.Node+"\t")
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%d\t%s\t%s\n",
			b.Label, b.Kind(), api.TargetTime(b.RestorableFrom()), b.Ended.Sub(b.Started).Round(time.Second),
			config.FormatBytes(uint64(b.Size)), config.FormatBytes(uint64(b.Stored)), b.Timeline,
			cmp.Or(strings.Join(b.Needs, " "), "-"), strings.Join(notes, "  "))
	}
	return t.Flush()
}

// backupKeyCommand returns the command that prints the recovery key, which restores a cluster after the loss of all hosts.
func backupKeyCommand() *cli.Command {
	return &cli.Command{
		Name: "key", Usage: "print the recovery key, which restores the cluster after the loss of all hosts",
		Description: "The key is a single string. Anyone who has it can read all backups and impersonate the cluster: keep it in a\n" +
			"password manager, not on these hosts. To restore on a new host: pgha init --restore-file FILE.",
		Flags: []cli.Flag{jsonFlag},
		Action: asRoot(func(c *cli.Context) error {
			k, err := localClient().BackupKey(c.Context)
			if err != nil {
				return err
			}
			if c.Bool("json") {
				return outputJSON(c, k)
			}
			fmt.Fprintln(c.App.Writer, k.Key)
			say(os.Stderr, "%s", "\n"+
				"Keep this key in a password manager, not on the cluster's hosts: anyone who has it can read all backups.\n"+
				"If all hosts are lost, run on a new host: pgha init --restore-file FILE")
			if k.Store == "" {
				say(os.Stderr, "The backups are only on the data nodes' disks, so that command also needs --store file://DIR, "+
					"with a copy of one node's /var/lib/pgha/backup/repo. For an off-site repository: pgha backup on STORE")
			}
			if k.Problem != "" {
				say(os.Stderr, "Warning: a restore with this key would currently be incomplete: %s", k.Problem)
			}
			return nil
		}),
	}
}
