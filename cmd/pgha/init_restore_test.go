package main

import (
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/urfave/cli/v2"

	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// initContext returns a context of pgha init with the given flags.
func initContext(t *testing.T, flags map[string]string) *cli.Context {
	t.Helper()
	set := flag.NewFlagSet("init", flag.ContinueOnError)
	for name, value := range flags {
		set.String(name, "", "")
		if err := set.Set(name, value); err != nil {
			t.Fatal(err)
		}
	}
	return cli.NewContext(nil, set, nil)
}

func TestKeyFileEncodings(t *testing.T) {
	k := recoverybundle.RecoveryKey{Store: "azure://acme/backups", ClusterID: "ID",
		Secrets: settings.Secrets{Passphrase: "open sesame", Key: pgbackrest.Key{Secret: "a2V5"}}}
	file := filepath.Join(t.TempDir(), "key")
	for name, encode := range map[string]func(text string) []byte{
		"with a BOM": func(text string) []byte { return []byte("\ufeff" + text + "\r\n") },
		"by PowerShell": func(text string) (out []byte) {
			for _, u := range utf16.Encode([]rune("\ufeff" + text + "\r\n")) {
				out = binary.LittleEndian.AppendUint16(out, u)
			}
			return out
		},
	} {
		if err := os.WriteFile(file, encode(k.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readRecoveryKey(initContext(t, map[string]string{"restore-file": file})); err != nil || got.Secrets != k.Secrets {
			t.Errorf("the recovery key, saved %s: %+v, %v", name, got, err)
		}
		if err := os.WriteFile(file, encode(k.Secrets.Key.Secret), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readRepoKey(t.Context(), file, pgbackrest.Azure); err != nil || got != k.Secrets.Key.Secret {
			t.Errorf("the store's key, saved %s: %q, %v", name, got, err)
		}
	}
}

func TestKeyFileReplacesRepoKey(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte("new:secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	read := func(repo string) (recoverybundle.RecoveryKey, error) {
		key := recoverybundle.RecoveryKey{Store: repo, ClusterID: "ID"}
		return readRecoveryKey(initContext(t, map[string]string{"restore": key.String(), "key-file": file}))
	}
	if got, err := read("s3://acme?region=here"); err != nil || got.Secrets.Key != (pgbackrest.Key{ID: "new", Secret: "secret"}) {
		t.Errorf("S3: %+v, %v", got.Secrets.Key, err)
	}
	if _, err := read("file:///mnt/store"); err == nil || !strings.Contains(err.Error(), "a directory has no key") {
		t.Errorf("directory: %v", err)
	}
}

// TestRecoveryKeyIsHidden runs itself as a child process, to have a real command line.
func TestRecoveryKeyIsHidden(t *testing.T) {
	if os.Getenv("PGHA_TEST_HIDE_KEY") != "" {
		app := cli.App{Flags: initCommand().Flags, Action: func(c *cli.Context) error {
			key, err := readRecoveryKey(c)
			line, _ := os.ReadFile("/proc/self/cmdline")
			fmt.Printf("cluster %s, node %s, command %q\n", key.ClusterID, c.String("name"), line)
			return err
		}}
		if err := app.Run(os.Args[2:]); err != nil {
			t.Fatal(err)
		}
		return
	}
	key := recoverybundle.RecoveryKey{ClusterID: "shop"}.String()
	for _, flag := range []string{"--restore ", "--restore="} {
		cmd := exec.CommandContext(t.Context(), os.Args[0],
			strings.Fields("-test.run=^TestRecoveryKeyIsHidden$ init "+flag+key+" --name m1")...)
		cmd.Env = append(os.Environ(), "PGHA_TEST_HIDE_KEY=1")
		out, err := cmd.CombinedOutput()
		text := string(out)
		if err != nil || !strings.Contains(text, "cluster shop, node m1") || !strings.Contains(text, strings.Repeat("x", len(key))) {
			t.Errorf("%q: %v: %s", flag, err, out)
		}
	}
}
