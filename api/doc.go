// Package api defines the pgha daemon's requests, results, status, reports and events, their display formats, and the API
// clients. [Local] calls this host's daemon over its Unix socket; [Members] calls the daemons of the other nodes.
//
// Daemons of two versions communicate during an upgrade, and third-party programs read the JSON: fields may be added, but must not change.
//
// A client needs only this package and config. It imports neither node nor embedded, which contains the etcd server.
package api
