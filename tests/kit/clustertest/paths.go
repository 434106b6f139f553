package clustertest

import "pgha/tests/kit/pgserver"

// DataDir is PostgreSQL's data directory on a test host.
var DataDir = "/var/lib/pgha/postgres/" + pgserver.Major() + "/data"
