// Package planner plans a recovery on a node of a running cluster. It gives package selection what only the cluster knows: earlier
// restores, restore points, periods with a wrong clock, and evidence of damage. If the current repositories cannot restore a target, it
// tries the former ones.
//
// WAL that the primary can still archive is never reported as lost.
package planner
