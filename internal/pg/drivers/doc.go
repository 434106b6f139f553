// Package drivers writes the configuration with which an application's driver or framework connects to a cluster.
//
// A host without power closes no connection. Unless a floating address resets them, only the client's own timers end the wait, so each
// configuration sets the timers that its driver has. One table, [Clients], produces the output of pgha db url and the manual's table.
package drivers
