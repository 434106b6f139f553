package database

import (
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/sqladmin"
)

func TestRefusedBeforeQueryingPostgres(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	verifier, err := sqladmin.Verifier("a password of a test")
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name string
		role cluster.NodeRole
		req  string
		code cluster.Code
		want string
	}{
		{"a wish that nobody knows", cluster.RoleData, `{"colour":"red"}`, cluster.CodeBadRequest, "colour"},
		{"on a witness", cluster.RoleWitness, `{"name":"app"}`, cluster.CodeBadRequest, "run it on n1"},
		{"without etcd", cluster.RoleData, `{"name":"app"}`, cluster.CodeUnavailable, "not ready"},
	} {
		n := node.New(config.Paths{}, config.File{Name: "n", Role: tc.role}, config.State{}, log, node.Deps{})
		n.SetWorld(node.World{Members: []cluster.Member{{Name: "n1", Role: cluster.RoleData}}})
		for _, op := range Feature(nil, nil).Operations {
			r := ops.NewRun(op.Name, "root@n", log, func(l api.OperationLine) { t.Errorf("%s, %s: %+v", op.Name, tc.name, l) })
			req := tc.req
			if strings.HasPrefix(op.Name, "user-") {
				req = strings.Replace(req, "{", `{"verifier":"`+verifier+`",`, 1)
			}
			_, err := op.Run(t.Context(), n, r, json.RawMessage(req))
			var refusal *cluster.Error
			if !errors.As(err, &refusal) || refusal.Code != tc.code || !strings.Contains(err.Error(), tc.want) || r.AbortState() != "" {
				t.Errorf("%s, %s: %v, and %q is left", op.Name, tc.name, err, r.AbortState())
			}
		}
	}
}

// A password change affects open sessions only with transaction pooling.
func TestPasswordChangeNotice(t *testing.T) {
	for pooler, want := range map[string]string{"": "stay connected", "session": "stay connected", "transaction": "soon fail too"} {
		if got := passwordChangeNotice(pooler); !strings.Contains(got, want) {
			t.Errorf("with the pooler %q: %q, want %q", pooler, got, want)
		}
	}
}
