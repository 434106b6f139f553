package health

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/pki"
)

func TestAdviceAboutDates(t *testing.T) {
	const day = 24 * time.Hour
	type offsets = map[string]time.Duration
	type certs = map[string]pki.Validity
	now := time.Now()
	valid, expired := pki.Validity{NotBefore: now.Add(-day), NotAfter: now.Add(89 * day)}, pki.Validity{NotAfter: now.Add(-day)}
	for _, c := range []struct {
		self         string
		clocks       offsets
		certificates certs
		survives     bool
		first        string
	}{
		{"n1", offsets{"n1": 0, "n2": 2*time.Hour - time.Second, "w": 0}, nil, true, "n2 is 2h ahead of the majority: on n2: chronyc"},
		{"n1", offsets{"n1": 0, "n2": -2 * day, "w": 0}, nil, false, "n2 is 2 days behind the majority"},
		{"n1", offsets{"n1": 0, "n2": 100 * day, "w": 0}, certs{"n1": valid, "n2": valid}, false, "n2 is 100 days ahead"},
		{"n2", offsets{"n1": 0, "n2": 100 * day, "w": 0}, certs{"n1": valid, "n2": valid, "w": valid}, false, "n2 is 100 days ahead"},
		{"n1", offsets{"n1": 100 * day, "n2": 0}, certs{"n1": valid, "n2": valid}, false, "n1 is 100 days ahead of that of n2"},
		{"n1", offsets{"n1": 0, "n2": 0, "w": 0}, certs{"n1": valid, "w": expired}, false, "pgha member replace w"},
		{"w", offsets{"n1": 0, "n2": 0, "w": 0}, certs{"n1": valid, "n2": valid, "w": expired}, false, "pgha member replace w"},
	} {
		o, survey := healthyObservation(), clocks.Survey{Members: 3, Times: map[string]time.Time{}}
		for name, offset := range c.clocks {
			survey.Times[name] = now.Add(offset)
		}
		for i, m := range o.members {
			_, locked := c.certificates[m.Name]
			o.members[i].Reachable = !locked || m.Name == c.self
		}
		o.quorum = len(c.certificates) < 3
		reports := map[string]api.Report{c.self: {Certs: []api.CertReport{{NotBefore: valid.NotBefore, NotAfter: valid.NotAfter}}}}
		o.dates = decideDates(c.self, testMembers(), survey, c.certificates, reports)
		v := explainDates(o, assess(o))
		rest := strings.Join(v.todo[1:], "\n")
		if v.health == api.Healthy || v.survives != c.survives || !strings.Contains(v.todo[0], c.first) ||
			strings.Contains(rest, "start") || strings.Contains(rest, "expired") {
			t.Errorf("on %s with %v: %s, survives %v: %q", c.self, c.clocks, v.text, v.survives, v.todo)
		}
	}
}
