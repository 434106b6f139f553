package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/internal/ops/backup"
)

func TestCompareBundles(t *testing.T) {
	bundle := func(generation uint64, begun, revision, clock int64) (b openedBundle) {
		b.Generation.Number, b.Generation.At = generation, time.Unix(begun, 0)
		b.left.Info.Revision, b.left.Info.At = revision, time.Unix(clock, 0)
		return b
	}
	for name, c := range map[string]struct{ older, newer openedBundle }{
		"a node's clock is ahead":        {bundle(1, 0, 10, 99), bundle(1, 0, 11, 1)},
		"a lost host has returned":       {bundle(1, 0, 99, 99), bundle(2, 5, 11, 6)},
		"the cluster was restored twice": {bundle(2, 5, 99, 99), bundle(2, 6, 11, 7)},
	} {
		if compareBundles(c.older, c.newer) >= 0 || compareBundles(c.newer, c.older) <= 0 {
			t.Errorf("%s: the older bundle is chosen", name)
		}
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
	key := backup.RecoveryKey{ClusterID: "shop"}.String()
	for _, flag := range []string{"--restore ", "--restore="} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], strings.Fields("-test.run=^TestRecoveryKeyIsHidden$ init "+flag+key+" --name m1")...)
		cmd.Env = append(os.Environ(), "PGHA_TEST_HIDE_KEY=1")
		out, err := cmd.CombinedOutput()
		text := string(out)
		if err != nil || !strings.Contains(text, "cluster shop, node m1") || !strings.Contains(text, strings.Repeat("x", len(key))) {
			t.Errorf("%q: %v: %s", flag, err, out)
		}
	}
}
