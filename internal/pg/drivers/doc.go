// Package drivers writes the configuration with which an application's driver or framework connects to a cluster.
//
// A host without power closes no connection. Unless a floating address resets them, only the client's own timers end the wait, so each
// configuration sets the TCP timers that its driver has, and names the sysctls for the others. None limits the wait for a reply unless the
// user asks for that, or shortens the wait for the pool: such limits also fail the work of a healthy cluster.
//
// One table, [Clients], produces the output of pgha db url and the manual's table.
package drivers
