package secrets

import (
	"testing"
	"time"

	"pgha/internal/model/pki"
)

func TestDecideKeep(t *testing.T) {
	from := time.Now()
	to := from.Add(pki.LeafLifetime)
	for name, c := range map[string]struct {
		credible []time.Time
		want     bool
	}{
		"fresh":                 {[]time.Time{from}, true},
		"due, but valid":        {[]time.Time{to.Add(-24 * time.Hour)}, true},
		"about to expire":       {[]time.Time{to.Add(-time.Minute)}, false},
		"dated in the future":   {[]time.Time{from.Add(-time.Minute)}, false},
		"expired by one clock":  {[]time.Time{from, to.Add(time.Hour)}, true},
		"expired by all clocks": {[]time.Time{to.Add(time.Minute), to.Add(time.Hour)}, false},
	} {
		if got := decideKeep(pki.Validity{NotBefore: from, NotAfter: to}, c.credible); got != c.want {
			t.Errorf("%s: keep %v", name, got)
		}
	}
}
