package ops

import (
	"context"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// Feature is everything that one subject adds to the daemon. Only its reconcile steps are listed elsewhere, because their order matters.
// A witness has every feature too, so that it can refuse a request by name; a component may then be nil, and declaring it must not use it.
type Feature struct {
	Operations []Spec
	// Tasks registers the handlers of the feature's tasks.
	Tasks     func()
	Endpoints []node.Endpoint
	// Jobs are the periodic work of every node, and DataJobs that of data nodes.
	Jobs, DataJobs []schedule.Job
	// Loops run on every node, and DataLoops only on data nodes. They serve requests or wait for events, and do not poll.
	Loops, DataLoops Loops
	// Load adds the feature's state in etcd to the World, in each reconcile pass. Keys lists the keys that it reads beyond the member
	// list, the settings and the secrets, so that all are fetched in one request.
	Load func(context.Context, *cluster.Reader, *node.World) error
	Keys []string
	// Report adds to the report of every node, and DataReport to that of a data node. Both return within a second.
	Report, DataReport func(context.Context, *api.Report)
}

// Loops are functions that run as long as the daemon, by name. If one returns an error, the daemon exits.
type Loops map[string]func(context.Context) error
