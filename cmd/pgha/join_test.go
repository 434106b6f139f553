package main

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/creack/pty"
	"github.com/urfave/cli/v2"

	"pgha/internal/model/cluster"
	"pgha/tests/kit/errtest"
	"pgha/tests/kit/must"
)

// sampleToken is the witness token of a test cluster that no longer exists.
const sampleToken = "pgha1_alk3etdepbcoifn2k2syjjiqnlufuw4epflfezwncd3uvwdkbfxsj3qt26bbp4xioec6ju7u34cu7xqcd5i7rtnuyn46db" +
	"7mj5inur3krmih7teictr5kaaaaaagwoupmiaramjqfyytenbogaxdcmj2ha2dgmw5uwsf2"

func TestFindTokenJoinsParts(t *testing.T) {
	const text = sampleToken
	want, err := cluster.ParseToken(text)
	if err != nil {
		t.Fatal(err)
	}
	for cut := 7; cut < len(text); cut++ {
		for _, args := range [][]string{{text[:cut], text[cut:]}, {text[:cut] + " " + text[cut:]}} {
			if got, err := findToken(strings.Join(args, " "), args); err != nil || got.Secret != want.Secret || got.Role != want.Role {
				t.Fatalf("%q: got %+v, %v", args, got, err)
			}
		}
	}
	for _, args := range [][]string{{text, text}, {text[:40], text[41:]}, {text, "n2"}} {
		if _, err := findToken(strings.Join(args, " "), args); err == nil {
			t.Errorf("%q was accepted", args)
		}
	}
}

func TestJoinAsksForMissingToken(t *testing.T) {
	keyboard, tty, err := pty.Open()
	must.Succeed(t, err)
	defer tty.Close()
	defer keyboard.Close()
	_, err = keyboard.WriteString("pgha join --witness " + sampleToken + "\n")
	must.Succeed(t, err)
	want, err := cluster.FindToken(sampleToken)
	must.Succeed(t, err)
	c := cli.NewContext(newApp(), flag.NewFlagSet("join", flag.ContinueOnError), nil)
	_, prompt := captureOutput(t, "", func() {
		_, err := readToken(c)
		errtest.Check(t, "without a terminal", err, "join needs the token")
		os.Stdin = tty
		if got, err := readToken(c); err != nil || got.ID != want.ID {
			t.Errorf("got the token %v, %v", got.ID, err)
		}
	})
	if prompt != "Token (not shown): \n" {
		t.Errorf("the prompt is %q", prompt)
	}
}
