package health

import (
	"testing"

	"pgha/api"
	"pgha/internal/gate"
)

func TestReadOnlyVerdict(t *testing.T) {
	c := api.Condition{Code: api.CodeReadOnly, Node: "n1", Message: "read-only", BlocksWrites: true}
	o := observation{leader: "n1", members: []api.MemberStatus{{Name: "n1"}}}
	o.reported = api.Conditions{c}
	v := explainWrites(o, verdict{health: api.Degraded, survives: true, todo: []string{c.String()}})
	if v.text != "clients cannot commit on n1: read-only" || !onlyReadOnly(o, v) {
		t.Errorf("%q, only read-only: %t", v.text, onlyReadOnly(o, v))
	}
	if v.todo = append(v.todo, "disk nearly full"); onlyReadOnly(o, v) {
		t.Error("a second problem is ignored")
	}
}

func TestClosedGateIsAProblem(t *testing.T) {
	if api.ClosedGate("n1", &api.GateReport{}) == nil ||
		api.ClosedGate("n1", &api.GateReport{Open: true, OpenAs: string(gate.ModeOwner)}) != nil {
		t.Error("want a problem for the shut gate only")
	}
}
