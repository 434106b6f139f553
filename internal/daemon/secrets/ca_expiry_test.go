package secrets

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestDecideAutoRotation(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		name      string
		phase     cluster.CAPhase
		remaining time.Duration
		step      string
		force     bool
	}{
		{"years are left", cluster.CADone, 3000 * day, "", false},
		{"the operator is reminded", cluster.CADone, 40 * day, "", false},
		{"nobody has begun", cluster.CADone, 29 * day, api.RotateCAStart, false},
		{"a member is down to the last", cluster.CADone, day / 2, api.RotateCAStart, true},
		{"it was begun, and has time", cluster.CATrust, 300 * day, "", false},
		{"clients have time to learn of the next one", cluster.CATrust, 4 * day, "", false},
		{"the next one has to sign", cluster.CATrust, 2 * day, api.RotateCASign, false},
		{"whether or not all have confirmed", cluster.CATrust, day / 2, api.RotateCASign, true},
		{"the next one signs", cluster.CASign, 3650 * day, "", false},
		{"its own end comes near, and nobody has finished", cluster.CASign, 300 * day, api.RotateCAFinish, false},
	} {
		if got := decideAutoRotation(c.phase, c.remaining); got.Step != c.step || got.Unconfirmed != c.force {
			t.Errorf("%s: %+v, want %q, %t", c.name, got, c.step, c.force)
		}
	}
}
