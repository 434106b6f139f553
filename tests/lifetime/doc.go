// Package lifetime runs a cluster through a random sequence of writes, failures, backups and restores.
// A model of the clients' commits predicts the rows of every restore.
// The package also tests announced host maintenance, against stand-ins for Azure.
package lifetime
