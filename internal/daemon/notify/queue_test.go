package notify

import (
	"testing"

	"pgha/api"
)

func TestEndedProblemIsNotDelivered(t *testing.T) {
	outage, disk := api.CodeQuorumLost.New("clients cannot write", ""), api.CodeDiskLow.New("the disk is full", "").On("n1")
	active := func(c api.Condition) problem { return problem{Condition: c, active: true} }
	both := map[string]problem{keyOutage: active(outage), disk.Key(): active(disk)}
	for name, c := range map[string]struct {
		health   api.Health
		sent     history
		problems map[string]problem
		sends    bool
		left     int // conditions in the queue
	}{
		"both last":                 {api.NoLeader, history{}, both, true, 2},
		"the outage hides the disk": {api.NoLeader, history{}, map[string]problem{keyOutage: active(outage)}, true, 2},
		"another node resolved one": {api.NoLeader, history{keyOutage: {}}, map[string]problem{keyOutage: active(outage)}, true, 1},
		"one has just ended":        {api.Degraded, history{}, map[string]problem{keyOutage: {}, disk.Key(): active(disk)}, false, 2},
		"one has ended":             {api.Degraded, history{}, map[string]problem{disk.Key(): active(disk)}, true, 1},
		"both have ended":           {api.Healthy, history{}, nil, false, 0},
	} {
		o := observation{status: api.Status{Health: c.health, At: tuesday}}
		var q queue
		q.add(tuesday, conditionsMessage(o.status, kindProblem, api.Conditions{outage, disk}))
		sends, left := q.dropEnded(c.sent, c.problems, o), 0
		for _, e := range q.Messages {
			left += len(e.Message.Conditions)
		}
		if sends != c.sends || left != c.left {
			t.Errorf("%s: sends %t with %d conditions, want %t and %d", name, sends, left, c.sends, c.left)
		}
	}
}
