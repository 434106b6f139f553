// Package config is what can be set, and where it is kept: a node's own file
// ([File]), which node of which cluster a host is ([State]), the directories of both
// ([Paths]), and the settings that all nodes share, as an operator writes, compares
// and edits them.
//
// What is here follows from files and values alone. It asks no daemon, no etcd and
// no PostgreSQL, and changes nothing on the host but the node's own files. It imports
// packages that know one thing each, as patroni for what a parameter may be, and
// neither api nor node.
package config
