package main

import (
	"strings"
	"testing"

	"pgha/internal/model/cluster"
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
