// Package health evaluates the members' reports: the cluster's health, its conditions, and what the operator should do. [Evaluate]
// collects an observation; everything after that is a pure function of it.
package health
