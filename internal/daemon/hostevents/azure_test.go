package hostevents

import (
	"math/rand/v2"
	"strings"
	"testing"
	"unicode"

	"pgha/api"
)

const document = `{"Events":[{"EventId":"A-1","EventType":"Freeze","Resources":["DB_0","db_1"],"EventStatus":"Scheduled",
	"NotBefore":"Sat, 11 Apr 2026 22:00:00 GMT","EventSource":"User","DurationInSeconds":5}]}`

func TestParseEvents(t *testing.T) {
	want := api.HostEvent{ID: "A-1", Type: "Freeze", NotBefore: now, Seconds: 5, ByUser: true, Shared: true}
	for _, doc := range []string{document, strings.Replace(document, "Sat, 11 Apr 2026 22:00:00 GMT", "2026-04-11T22:00:00Z", 1)} {
		if got, err := parseEvents([]byte(doc), "db_0", now.Add(-leadTime)); err != nil || len(got) != 1 || got[0] != want {
			t.Errorf("%s: got %+v, %v", doc, got, err)
		}
	}
	for _, doc := range []string{"", "null", "{}", "<html>", `{"Events":[{}]}`, strings.Replace(document, "Apr", "", 1)} {
		if _, err := parseEvents([]byte(doc), "db_0", now); err == nil {
			t.Errorf("%q was accepted", doc)
		}
	}
}

func TestDamagedDocumentsYieldPrintableEvents(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		doc := []byte(document)
		doc[random.IntN(len(doc))] = byte(random.IntN(256))
		events, _ := parseEvents(doc, "unnamed", now)
		for _, e := range events {
			if !e.OtherVM || e.NotBefore.IsZero() || strings.ContainsFunc(e.ID+e.Type, unicode.IsControl) {
				t.Fatalf("%q: got %+v", doc, e)
			}
		}
	}
}
