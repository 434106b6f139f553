package ops

import (
	"fmt"
	"strings"
	"testing"

	"pgha/api"
)

func TestDecideRetry(t *testing.T) {
	const done, failed, running = api.OperationDone, api.OperationFailed, api.OperationRunning
	op := func(id string, state api.OperationState, command string, requests ...string) record {
		return record{Operation: api.Operation{ID: id, State: state, Command: command, Left: "half"}, RequestIDs: requests}
	}
	refused := op("3", failed, "x", "a")
	refused.Left = ""
	for name, tc := range map[string]struct {
		records       []record
		want, refusal string
	}{
		"the first request":            {},
		"after another request":        {records: []record{op("1", done, "x", "b"), op("0", done, "x")}},
		"done":                         {records: []record{op("1", done, "x", "a")}, want: "1"},
		"done before another":          {records: []record{op("2", running, "x"), op("1", done, "x", "b", "a")}, want: "1"},
		"done at the second attempt":   {records: []record{op("2", done, "x", "a"), op("1", failed, "x", "a")}, want: "2"},
		"done, and a retry was denied": {records: []record{refused, op("1", done, "x", "a")}, want: "1"},
		"done with another command":    {records: []record{op("1", done, "y", "a")}, refusal: "another command (y)"},
		"running":                      {records: []record{op("1", running, "x", "a")}},
		"running for another request":  {records: []record{op("1", running, "x")}, refusal: "under way"},
		"failed":                       {records: []record{op("1", failed, "x", "a"), op("0", done, "x")}},
		"completed by an operator":     {records: []record{op("2", done, "y"), op("1", failed, "x", "a")}, refusal: "finished since"},
	} {
		got, err := decideRetry(tc.records, "a", "x")
		if got.ID != tc.want || (err != nil) != (tc.refusal != "") || !strings.Contains(fmt.Sprint(err), tc.refusal) {
			t.Errorf("%s: got %q, %v", name, got.ID, err)
		}
	}
}

func TestOtherOperationsDoNotDisplaceRequestIDs(t *testing.T) {
	all := append(make([]record, maxResults), record{RequestIDs: []string{"a"}})
	if expired := expiredRecords(all); len(expired) > 0 {
		t.Errorf("expired: %+v", expired)
	}
}
