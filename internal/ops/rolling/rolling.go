// Package rolling takes one node at a time out of service for work on it, while the others serve clients: new packages, a new copy of
// the data, the repair of damaged data, or maintenance of the host.
package rolling

import "pgha/internal/ops"

const stopsPostgres = ops.Lock | ops.DataNode | ops.ReplicaOutage
