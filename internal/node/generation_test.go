package node

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestReplacedGenerationIsNotBelieved(t *testing.T) {
	in := func(number uint64) *Node {
		n, g := &Node{}, cluster.GenerationRef{Number: number}
		n.SetGenerations(Generations{Joined: g, Newest: g})
		return n
	}
	for sender, want := range map[uint64]bool{0: true, 1: false, 2: true, 3: true} {
		request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
		in(sender).addGenerationHeader(request)
		if err := in(2).CheckCallerGeneration(request); (err == nil) != want {
			t.Errorf("a request from generation %d: %v", sender, err)
		}
		report := api.Report{Generation: in(sender).Generations().Joined, Gate: &api.GateReport{}}
		if kept := in(2).withoutReplacedLeadership(report).Gate != nil; kept != want {
			t.Errorf("the write lease in a report from generation %d is kept: %t", sender, kept)
		}
	}
}
