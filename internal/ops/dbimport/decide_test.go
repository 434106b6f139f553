package dbimport

import (
	"math/rand/v2"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"pgha/api"
)

func TestDecisions(t *testing.T) {
	from := source{Host: "old", Database: "shop"}
	for _, c := range []struct {
		stored           record
		next             action
		refused, deletes bool
	}{
		{record{}, begin, false, false},
		{record{Phase: api.ImportPreparing, Source: from}, restart, false, true},
		{record{Phase: api.ImportAborting, Source: from}, restart, false, true},
		{record{Phase: api.ImportReplicating, Source: from}, resume, false, true},
		{record{Phase: api.ImportComplete, Source: from}, 0, true, false},
		{record{Phase: api.ImportPreparing, Source: from, Offline: true}, 0, true, true},
		{record{Phase: api.ImportPreparing, Source: source{Host: "other", Database: "shop"}}, 0, true, true},
	} {
		next, err := decideStart(c.stored, from, false)
		if decideDelete(c.stored.Phase, true) {
			t.Errorf("%+v: an abort deletes an opened database", c)
		}
		if deletes := decideDelete(c.stored.Phase, false); next != c.next || (err != nil) != c.refused || deletes != c.deletes {
			t.Errorf("%+v: got action %d, error %v, deletion %t", c, next, err, deletes)
		}
	}
	if checkVersions(16, 15) == nil || checkVersions(15, 15) != nil || checkVersions(13, 15) != nil {
		t.Error("only a newer source must be refused")
	}
}

func TestInvalidURL(t *testing.T) {
	const base = "postgres://u:secret@h"
	for _, text := range []string{"", "password=secret", base, base + ",i/d", base + "/d?passfile=secret", base + "/d?sslmode=secret",
		base + "/d?sslmode=verify-full", base + "/%00", base + "/%ff", base + "/d\nsecret", base + "/" + strings.Repeat("d", maxURL)} {
		if _, err := parseSource(text); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%.50q: got %v", text, err)
		}
	}
}

func TestPasswordsStayIntactAndHidden(t *testing.T) {
	random, alphabet := rand.New(rand.NewPCG(1, 2)), []rune(`@/:?#%'\ =&1ä`)
	for range 500 {
		password := "secret"
		for range 3 {
			password = string(alphabet[random.IntN(len(alphabet))]) + password + string(alphabet[random.IntN(len(alphabet))])
		}
		s, err := parseSource("postgres://" + url.UserPassword("u", password).String() + "@h/d?sslmode=disable\r\n")
		if err != nil || s.Password != password || strings.Contains(s.subscriptionConninfo("/file"), "secret") {
			t.Fatalf("%q did not survive, or is visible: %v", password, err)
		}
		s, err = parseSource("postgres://u:" + password + "@h/d")
		if strings.Contains(s.conninfo(), "secret") || err != nil && strings.Contains(err.Error(), "secret") {
			t.Fatalf("%q without encoding is visible: %s, %v", password, s.conninfo(), err)
		}
	}
}

func TestDecideLockOut(t *testing.T) {
	open := access{ConnLimit: 50, Grants: []string{"CONNECT app"}, AdmitsLogin: true, ReadOnly: []string{"report"}}
	for name, c := range map[string]struct {
		start *access
		now   access
		want  access
	}{
		"no change":         {&open, open, open},
		"limit":             {&open, access{ConnLimit: 0, AdmitsLogin: true}, access{ConnLimit: 50, AdmitsLogin: true}},
		"limit from before": {nil, access{ConnLimit: 0}, access{ConnLimit: -1}},
		"all shut out":      {&open, access{ConnLimit: 9}, access{ConnLimit: 9, Grants: open.Grants}},
		"one shut out":      {&open, access{ConnLimit: 9, AdmitsLogin: true}, access{ConnLimit: 9, AdmitsLogin: true}},
		"read-only writers": {&open,
			access{ConnLimit: 9, AdmitsLogin: true, ReadOnly: []string{"app", "report", "viewer"}, Writers: []string{"app", "report"}},
			access{ConnLimit: 9, AdmitsLogin: true, ReadOnly: []string{"report", "viewer"}, Writers: []string{"app", "report"}}},
	} {
		got, notes := decideAccess(c.start, c.now)
		if !reflect.DeepEqual(got, c.want) || (len(notes) == 0) != (name == "no change") {
			t.Errorf("%s: got %+v with the notes %q, want %+v", name, got, notes, c.want)
		}
	}
}
