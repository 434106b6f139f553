package api

import "testing"

func TestFitForMaintenance(t *testing.T) {
	filling, low, note := CodeDiskFilling.New("", ""), CodeDiskLow.New("", ""), CodePackagesPending.New("", "")
	for name, c := range map[string]struct {
		status Status
		want   bool
	}{
		"healthy":          {Status{Health: Healthy}, true},
		"a filling disk":   {Status{Health: Degraded, Survives: true, Conditions: Conditions{filling, note}}, true},
		"a full disk":      {Status{Health: Degraded, Survives: true, Conditions: Conditions{filling, low}}, false},
		"no redundancy":    {Status{Health: Degraded, Conditions: Conditions{filling}}, false},
		"no primary":       {Status{Health: NoLeader, Conditions: Conditions{filling}}, false},
		"an unknown cause": {Status{Health: Degraded, Survives: true}, false},
	} {
		if got := c.status.FitForMaintenance(); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
