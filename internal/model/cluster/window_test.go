package cluster

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestWindowNext(t *testing.T) {
	const layout = "2006-01-02 15:04" // in UTC
	for _, c := range []struct{ name, window, now, want string }{
		{"winter", "sun 03:00-05:00 Europe/Berlin", "2026-01-01 00:00", "2026-01-04 02:00"},
		{"summer", "Sat,Sun 03:00-05:00 Europe/Berlin", "2026-07-01 00:00", "2026-07-04 01:00"},
		{"open past midnight", "sat 23:00-01:00", "2026-01-04 00:59", "2026-01-03 23:00"},
		{"just closed", "sat 23:00-01:00", "2026-01-04 01:00", "2026-01-10 23:00"},
		{"skipped hour east of UTC", "sun 02:30-04:30 Europe/Berlin", "2026-03-28 00:00", "2026-03-29 01:00"},
		{"skipped hour west of UTC", "sun 02:30-04:30 America/New_York", "2026-03-07 00:00", "2026-03-08 07:00"},
		{"skipped midnight", "sun 00:00-02:00 America/Havana", "2026-03-07 00:00", "2026-03-08 05:00"},
	} {
		w, err := ParseWindow(c.window)
		if err != nil {
			t.Fatal(err)
		}
		now, _ := time.Parse(layout, c.now)
		if start, end := w.Next(now); start.UTC().Format(layout) != c.want || end.Sub(start) != 2*time.Hour {
			t.Errorf("%s: the window is %s to %s, want two hours from %s", c.name, start.UTC(), end.UTC(), c.want)
		}
	}
}

func TestDailyWindowOpensOnceEachDay(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	zones := []string{"Europe/Berlin", "America/New_York", "America/Santiago", "Australia/Lord_Howe", "UTC"}
	for i := range 100 {
		opens := time.Time{}.Add(time.Duration(random.IntN(240)) * time.Minute)
		closes := opens.Add(time.Duration(30+random.IntN(90)) * time.Minute)
		text := fmt.Sprintf("daily %s-%s %s", opens.Format("15:04"), closes.Format("15:04"), zones[i%len(zones)])
		w, err := ParseWindow(text)
		if err != nil {
			t.Fatal(err)
		}
		start, end := w.Next(time.Date(2025, 12, 31, 12, 0, 0, 0, w.zone))
		for day := 1; day <= 365; day++ {
			if again, _ := w.Next(end.Add(-time.Second)); start.YearDay() != day || !again.Equal(start) {
				t.Fatalf("%s: occurrence %d starts at %s, and seen from its end at %s", text, day, start, again)
			}
			start, end = w.Next(end)
		}
	}
}

func TestParseWindowRefusals(t *testing.T) {
	for text, want := range map[string]string{
		"sun": "needs days", strings.Repeat("sun,", 30) + "sun 03:00-05:00": "100 bytes",
		"sunday 03:00-05:00": `"sunday"`, "sun, 03:00-05:00": `day ""`, "sun 03:00": "two times", "sun 22:00-24:00": "two times",
		"sun 03:00-03:29": "30 minutes", "sun 05:00-03:00": "12 hours",
		"sun 03:00-05:00 Berlin": "time zone", "sun 03:00-05:00 Local": "time zone",
	} {
		if _, err := ParseWindow(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want one with %q", text, err, want)
		}
	}
}
