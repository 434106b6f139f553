// Package server is who may ask a node's daemon what: its listeners, the limits of those
// who connect, certificates, passwords and tokens, and the sessions of the web page. What
// can be asked for is handed to it as a list; it knows none of the parts that answer.
//
// Invariants:
//
//   - Root on this host asks through a unix socket, and may do everything.
//   - A certificate says which node asks, and the roster whether it is a member. A
//     former member's opens nothing but what tells it so.
//   - What strangers hold open leaves room for the members, whose calls decide over the
//     leadership.
//   - A wrong password or token holds up its source, and nobody else. No answer and no
//     log has a secret in it.
package server
