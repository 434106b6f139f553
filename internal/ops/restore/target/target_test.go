package target

import (
	"fmt"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the host may have no time zone database

	"pgha/tests/kit/must"
)

func TestParseTarget(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := date(t, "2026-12-21 14:30:00+00")
	for _, tc := range []struct {
		text string
		want string // the formatted target
		err  string // expected instead of want
	}{
		{text: "latest", want: "latest"},
		{text: " Latest ", want: "latest"},
		{text: "point:before release 7", want: "point:before release 7"},
		{text: "point:", err: "has a name"},
		{text: "point:" + strings.Repeat("x", 64), err: "1 to 63 bytes"},

		{text: "2026-12-21 14:02:59+00", want: "2026-12-21 14:02:59+00"},
		{text: "2026-12-21T14:02:59Z", want: "2026-12-21 14:02:59+00"},
		{text: "2026-12-21 14:02:59.123456+00", want: "2026-12-21 14:02:59.123456+00"},
		{text: "2026-12-21 14:02:59.123 UTC", want: "2026-12-21 14:02:59.123+00"},
		{text: "2026-12-21 14:02+01", want: "2026-12-21 13:02:00+00"},
		{text: "2026-12-21 14:02 +01:00", want: "2026-12-21 13:02:00+00"},
		{text: "2026-12-21 14:02-0330", want: "", err: "in the future: it is 2026-12-21 14:30:00+00"},
		{text: "2026-12-20 14:02-0330", want: "2026-12-20 17:32:00+00"},
		{text: "2026-12-21 15:02 Europe/Berlin", want: "2026-12-21 14:02:00+00"},
		{text: "2026-12-21 15:02 CET", want: "2026-12-21 14:02:00+00"},
		{text: "2026-07-21 15:02 CEST", want: "2026-07-21 13:02:00+00"},
		{text: "15:02+01", want: "2026-12-21 14:02:00+00"},
		{text: "today 9:02+01", want: "2026-12-21 08:02:00+00"},
		{text: "yesterday 23:59:59+01", want: "2026-12-20 22:59:59+00"},
		{text: "10 min ago", want: "2026-12-21 14:20:00+00"},
		{text: "2 hours ago", want: "2026-12-21 12:30:00+00"},
		{text: "213504 days ago", err: "more than 100 years ago"},
		{text: "1d ago", want: "2026-12-20 14:30:00+00"},

		// Missing or ambiguous zones.
		{text: "2026-12-21 14:02:59", err: `add a zone, such as "2026-12-21 14:02:59+01" for this host's time zone, or "2026-12-21 14:02:59+00" for UTC`},
		{text: "11:30", err: `11:30 is ambiguous: add a zone, such as "11:30+01"`},
		{text: "2026-12-21 14:02 IST", err: "IST is ambiguous and is not this host's time zone"},
		{text: "2026-07-21 14:02 CET", err: "CET is ambiguous and is not this host's time zone at that time"},
		{text: "2026-12-21 14:02 Europe/Bärlin", err: "is not a time"},
		{text: "2026-12-21 14:02 Europe/Berlim", err: "does not know the zone Europe/Berlim"},
		{text: "2026-12-21 14:02+25", err: "+25 is not a time zone"},
		// Daylight saving transitions.
		{text: "2026-10-25 02:30 Europe/Berlin", err: "02:30:00 occurred twice on that day in Europe/Berlin: write 02:30:00+02 or 02:30:00+01"},
		{text: "2026-10-25 02:30 CEST", want: "2026-10-25 00:30:00+00"},
		{text: "2026-10-25 02:30 CET", want: "2026-10-25 01:30:00+00"},
		{text: "2026-03-29 02:30 Europe/Berlin", err: "skipped 02:30:00"},

		{text: "16:00+01", err: "in the future: it is 2026-12-21 14:30:00+00. For another day add its date"},
		{text: "2027-01-01 00:00Z", err: "in the future"},
		{text: "2026-12-20", err: "2026-12-20 has no time of day"},
		{text: "2026-02-30 12:00Z", err: "2026-02-30 12:00:00 is not a valid time"},
		{text: "25:00Z", err: "2026-12-21 25:00:00 is not a valid time"},
		{text: "12/11/2026 14:02+00", err: `use a form such as "2026-12-21 14:30:00+00"`},
		{text: "2:02 pm", err: "is not a time"},
		{text: "", err: "is not a time"},
	} {
		got, err := Parse(tc.text, now, berlin)
		switch {
		case tc.err != "":
			if err == nil || !strings.Contains(err.Error(), tc.err) {
				t.Errorf("%q: %v, %v, want a refusal with %q", tc.text, got, err, tc.err)
			}
		case err != nil || got.String() != tc.want:
			t.Errorf("%q: %v, %v, want %s", tc.text, got, err, tc.want)
		default:
			if reparsed, err := Parse(got.String(), now, time.UTC); err != nil || reparsed != got {
				t.Errorf("%q is told as %s, which is read as %v, %v", tc.text, got, reparsed, err)
			}
		}
	}
}

func TestRelativeTargetUsesRequestTime(t *testing.T) {
	requested := time.Now().Add(-time.Hour)
	to, err := Parse("10 min ago", RequestTime(requested), time.UTC)
	want := requested.Add(-10 * time.Minute)
	if err != nil || (!to.At.Equal(want.Truncate(time.Second)) && !to.At.Equal(want)) {
		t.Errorf("%v, %v", to, err)
	}
	if now := RequestTime(time.Time{}); time.Since(now) > time.Minute {
		t.Errorf("without a time: %s", now)
	}
}

func TestParseStoreTime(t *testing.T) {
	now := date(t, "2026-12-21 14:00:00+00")
	for _, tc := range []struct{ text, to, want string }{
		{"2026-12-21 14:30:00.7+01", "", "2026-12-21 13:30:00 +0000 UTC <nil>"},
		{"10 min ago", "13:00+00", "2026-12-21 13:50:00 +0000 UTC <nil>"},
		{"13:00+00", "point:before", "13:00:00 +0000 UTC <nil>"},
		{"13:00+00", "13:01+00", "give an earlier --to"},
		{"13:00", "", "add a zone"},
		{"15:00+00", "", "in the future"},
		{"1970-01-01 00:00+00", "", "before the deletion"},
		{"latest", "", "before the deletion"},
		{"point:before", "", "before the deletion"},
		{"", "", "before the deletion"},
	} {
		if got := fmt.Sprint(ParseStoreTime(tc.text, tc.to, now)); !strings.Contains(got, tc.want) {
			t.Errorf("%q with --to %q: %s, want %s", tc.text, tc.to, got, tc.want)
		}
	}
}

func date(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse("2006-01-02 15:04:05.999999-07", text)
	must.Succeed(t, err)
	return at.UTC()
}
