//go:build integration || full

package embedded

import (
	"bytes"
	"context"
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	gw "github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/raft/v3"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// TestPatroniReadsRefusals: Debian's own Patroni must know what it was refused for. It
// takes a lease that has run out, and a new try that may help, for what they are; all
// else costs it its leadership.
func TestPatroniReadsRefusals(t *testing.T) {
	s, ca, _ := guarded(t)
	patroni := ca.Client(t, "patroni")
	const leader = "L3NlcnZpY2UvZGVtby9sZWFkZXI=" // /service/demo/leader
	var answers []any
	var want []string
	reads := func(answer, as string) {
		t.Helper()
		answers, want = append(answers, json.RawMessage(answer)), append(want, as)
	}
	for _, r := range []struct{ path, body, want string }{
		{"/v3/kv/put", `{"key":"` + leader + `","value":"eA==","lease":"4711"}`, "LeaseNotFound"},
		{"/v3/kv/put", `{"key":"eA==","value":"eA=="}`, "PermissionDenied"},
		{"/v3/watch", `{"create_request":{"key":"eA=="}}`, "PermissionDenied"},
	} {
		_, body := post(t, patroni, s.cfg.ClientURL+r.path, r.body)
		reads(body, r.want)
	}
	m := olderErrors{&gw.JSONPb{}}
	for _, err := range []error{raft.ErrProposalDropped, context.Canceled, errStopping} {
		refusal := status.Convert(again(err)).Proto()
		for _, v := range []any{refusal, map[string]proto.Message{"error": refusal}} {
			body, err := m.Marshal(v)
			must(t, err)
			reads(string(body), "Unavailable")
		}
	}
	input, err := json.Marshal(answers)
	must(t, err)
	cmd := exec.CommandContext(within(t), "/usr/bin/python3", "-c", `
import json, sys
from patroni.dcs.etcd3 import _raise_for_data
for answer in json.load(sys.stdin):
    try:
        raise _raise_for_data(answer, 500)  # newer versions return the exception
    except Exception as e:
        print(type(e).__name__, e)
`)
	cmd.Stdin = bytes.NewReader(input)
	out, err := cmd.CombinedOutput()
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	if err != nil || len(lines) != len(want) {
		t.Fatalf("%v: %s", err, out)
	}
	for i, line := range lines {
		if !strings.HasPrefix(line, want[i]+" ") || strings.Contains(line, "'None'") {
			t.Errorf("Patroni reads %s as %s, want %s", answers[i], line, want[i])
		}
	}
}
