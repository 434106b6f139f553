package sessions

import (
	"context"
	"net/http"
	"path/filepath"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/pg/postgres"
)

// Feature declares the list of sessions, and the operation that cancels a query or terminates a session.
func Feature(n *node.Node, local *programs.Manager, borrow Borrow) ops.Feature {
	return ops.Feature{
		Operations: []ops.Spec{ops.Implement(api.OpSignalSession, ops.DataNode, planSignal, signalSession)},
		Endpoints: []node.Endpoint{
			node.Operator.Allow("POST "+api.PathTop, func(w http.ResponseWriter, r *http.Request) {
				var in api.TopRequest
				if err := api.Read(w, r, &in); err != nil {
					api.Reply(w, nil, err)
					return
				}
				out, err := runOn(r.Context(), n, in.Node, topTask, in)
				api.Reply(w, out, err)
			}),
			node.Operator.Allow("POST "+api.PathPsql, api.Answers(func(_ context.Context, in api.PsqlRecord) (node.None, error) {
				recordPsql(n, in)
				return node.None{}, nil
			})),
		},
		Tasks: func() {
			registerTasks(n, borrow)
			clientsTask.Register(n, func(ctx context.Context, _ node.None) (map[string]string, error) {
				return listClients(ctx, n.Config.Address, local)
			})
		},
	}
}

// HistoryFeature declares the recording of active sessions, and the requests for the past. watcher is nil on a witness.
func HistoryFeature(n *node.Node, watcher *postgres.Watcher) ops.Feature {
	samples := &store{dir: filepath.Join(n.Paths.Lib, "sessions"), maxBytes: maxStoreBytes}
	r := &recorder{n: n, watcher: watcher, store: samples}
	return ops.Feature{
		Endpoints: []node.Endpoint{
			node.Operator.Allow("POST "+api.PathTopHistory,
				api.Answers(func(ctx context.Context, in api.TopHistoryRequest) (api.TopHistory, error) {
					return askDataNodes(ctx, n, in)
				})),
		},
		Tasks:    func() { historyTask.Register(n, samples.answer) },
		DataJobs: r.jobs(),
	}
}
