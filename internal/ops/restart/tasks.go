package restart

import "pgha/internal/node"

// Tasks that a node runs on its own host.
var (
	// ReloadTask reloads the configuration of Patroni, PostgreSQL and HAProxy.
	ReloadTask = node.Task[node.None, node.None]{Name: "reload"}
	// RestartTask restarts PostgreSQL.
	RestartTask = node.Task[node.None, node.None]{Name: "restart"}
	// RestartProcessesTask restarts Patroni, HAProxy and PgBouncer if they differ from the installed binaries.
	RestartProcessesTask = node.Task[node.None, RestartedProcesses]{Name: "renew-programs"}
)

// RestartedProcesses lists the restarted components.
type RestartedProcesses struct {
	Parts []string `json:"parts"`
}
