package integrity

import (
	"net/url"
	"reflect"
	"testing"

	"pgha/internal/node/datasafety"
	"pgha/tests/kit/must"
)

// TestLauncherKeepsDivergedData checks that the launcher sends these names.
func TestParseQuestion(t *testing.T) {
	for text, want := range map[string]launcherQuestion{
		"":                                {Facts: datasafety.Facts{Occasion: datasafety.Diverged}},
		"occasion=cleanup&other_source=1": {Facts: datasafety.Facts{Occasion: datasafety.Cleanup, OtherSource: true}},
		"timeline=2&fork=5&end=9&standby=1&asynchronous=1&forced=1&restored=1&hole=1&no_commits=1": {
			datasafety.Facts{Occasion: datasafety.Diverged, Async: true, Forced: true, Restored: true, WALHole: true, NoCommits: true},
			2, 5, 9, true},
	} {
		query, err := url.ParseQuery(text)
		must.Succeed(t, err)
		if got := parseQuestion(query); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v", text, got)
		}
	}
}
