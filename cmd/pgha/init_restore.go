package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
	"unsafe"

	"github.com/urfave/cli/v2"

	"pgha/internal/base/host"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/setup"
)

func initRestoreFlags() []cli.Flag {
	const category = "To restore a cluster from its backups:"
	return []cli.Flag{
		&cli.StringFlag{Name: "restore-file", Category: category,
			Usage: "restore with the recovery key in `FILE` (- for standard input), or from a local repository's directory"},
		&cli.StringFlag{Name: "restore", Category: category,
			Usage: "like --restore-file, but other users may see the recovery `KEY` on the command line"},
		&cli.StringFlag{Name: "to", Category: category, DefaultText: "the newest state",
			Usage: "the `TIME` to restore to, such as \"2026-12-21 14:02:59+00\""},
		&cli.StringFlag{Name: "as", Category: category, Usage: "create a staging cluster named `NAME`; the original may keep running"},
		&cli.StringFlag{Name: "store", Category: category, Usage: "the `STORE` to which the backups were moved or copied"},
		&cli.StringFlag{Name: "store-time", Category: category,
			Usage: "read a versioned repository as it was at `TIME`, before its backups were deleted"},
		&cli.StringFlag{Name: "key-file", Category: category, DefaultText: "from the recovery key",
			Usage: "read the repository's current access key (S3: ID:SECRET) from `FILE`"},
		&cli.StringFlag{Name: hostKeyFlag, Category: category, Usage: "the `FINGERPRINT` of the SSH server's new host key"},
		&cli.BoolFlag{Name: "identity", Category: category, Usage: "use this Azure VM's managed identity for the repository"},
		&cli.StringFlag{Name: "client-id", Category: category, Usage: "with --identity: the identity's client `ID`, if the VM has several"},
	}
}

func runInitRestore(c *cli.Context, s *setup.Setup) error {
	if err := host.CheckRoot(); err != nil {
		return err
	}
	for _, flag := range []string{"cluster", "clients", "probe", "async", "profile", "adopt", "floating"} {
		if c.IsSet(flag) {
			return fmt.Errorf("--%s cannot be used with --restore or --restore-file, which restore the original settings. "+
				"Change them afterwards with pgha config set", flag)
		}
	}
	key, err := readRecoveryKey(c) // hides the key from ps before Restore waits for the setup lock
	if err != nil {
		return err
	}
	var storeTime time.Time
	if c.IsSet("store-time") {
		storeTime, err = target.ParseStoreTime(c.String("store-time"), c.String("to"), time.Now())
		if err != nil {
			return fmt.Errorf("--store-time: %w", err)
		}
	}
	s.Command = describeRestoreCommand(c)
	return s.Restore(c.Context, setup.RestoreOptions{
		NodeOptions: nodeOptions(c), Key: key, StoreMoved: c.IsSet("store"),
		NewStoreKey: c.IsSet("key-file") || c.Bool("identity") || c.IsSet(hostKeyFlag),
		To:          c.String("to"), Clone: c.IsSet("as"), CloneName: c.String("as"), StoreTime: storeTime,
	})
}

// describeRestoreCommand names the command with the flags that select the data, and without the key.
func describeRestoreCommand(c *cli.Context) string {
	words := []string{"pgha init --restore-file"}
	for _, flag := range []string{"as", "to", "store-time"} {
		if c.IsSet(flag) {
			words = append(words, fmt.Sprintf("--%s %q", flag, c.String(flag)))
		}
	}
	return strings.Join(words, " ")
}

// readRecoveryKey reads the recovery key from its flag or file, and applies --store and --key-file to it.
func readRecoveryKey(c *cli.Context) (key recoverybundle.RecoveryKey, err error) {
	text := c.String("restore")
	switch file := c.String("restore-file"); {
	case file != "" && text != "":
		return key, errors.New("give the key with --restore or with --restore-file, not with both")
	case isDirectory(file):
		if key, err = recoverybundle.FindLocalKey(file); err != nil {
			return key, err
		}
		text = key.String()
	case file != "":
		if _, err := recoverybundle.ParseRecoveryKey(file); err == nil { // the error for a missing file would print the key
			return key, errors.New("--restore-file takes the name of a file, not the recovery key: save the key in a file")
		}
		if text, err = readSecretFile(c.Context, file, "Recovery key"); err != nil {
			return key, fmt.Errorf("read the recovery key: %w", err)
		}
	case text != "":
		text = hideArgument(text)
		say(os.Stderr, "warning: --restore leaves the recovery key in the shell's history and in sudo's command line and log: "+
			"use --restore-file FILE")
	}
	if key, err = recoverybundle.ParseRecoveryKey(text); err != nil {
		return key, err
	}
	if c.IsSet("store") {
		if key, err = key.MovedTo(c.String("store"), c.IsSet("key-file") || c.Bool("identity")); err != nil {
			return key, fmt.Errorf("--store: %w", err)
		}
	}
	key, err = withRepoKey(c, key)
	if err != nil {
		return key, err
	}
	return withHostKey(c, key)
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// withRepoKey replaces the access key in a recovery key with the contents of --key-file, or with a managed identity.
func withRepoKey(c *cli.Context, key recoverybundle.RecoveryKey) (recoverybundle.RecoveryKey, error) {
	if !c.IsSet("key-file") && !c.Bool("identity") && c.String("client-id") == "" {
		return key, nil
	}
	repo, err := pgbackrest.ParseStore(key.Store)
	if err != nil {
		return key, err
	}
	if err := pgbackrest.CheckIdentity(repo.Kind, c.Bool("identity"), c.String("client-id"), c.IsSet("key-file")); err != nil {
		return key, err
	}
	if c.Bool("identity") {
		key.Secrets.Key = pgbackrest.IdentityKey(c.String("client-id"))
		return key, nil
	}
	if repo.Kind == pgbackrest.Directory {
		return key, fmt.Errorf("the backups are in %s, and a directory has no key: leave out --key-file", key.Store)
	}
	text, err := readRepoKey(c.Context, c.String("key-file"), repo.Kind)
	if err != nil {
		return key, err
	}
	id, secret, err := parseRepoKey(text, repo.Kind)
	if repo.Kind == pgbackrest.SFTP {
		id = key.Secrets.Key.ID // the host key stays
	}
	key.Secrets.Key = pgbackrest.Key{ID: id, Secret: secret}
	return key, err
}

// hideArgument overwrites a secret flag value in this process's command line, which every local user can read.
// It returns a copy of the secret, because the original string may share the overwritten memory.
func hideArgument(secret string) string {
	secret = strings.Clone(secret)
	for _, arg := range os.Args[1:] {
		if arg != secret && !strings.HasSuffix(arg, "="+secret) {
			continue
		}
		// On Linux, os.Args points into the writable memory that /proc/PID/cmdline shows.
		memory := unsafe.Slice(unsafe.StringData(arg), len(arg))
		copy(memory[len(arg)-len(secret):], strings.Repeat("x", len(secret)))
	}
	return secret
}
