// Package lifetime runs a cluster through a random sequence of writes, failures, backups and restores.
// A model of the clients' commits predicts the rows of every restore.
package lifetime
