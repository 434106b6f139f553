// Package config defines a node's configuration file ([File]), its persistent identity ([State]) and its directories ([Paths]).
// It also parses, compares and edits the cluster-wide settings.
//
// The package works only on files and values. It does not contact the daemon, etcd or PostgreSQL, and writes only the node's own
// files. It imports single-purpose packages, such as patroni for parameter validation, but neither api nor node.
package config
