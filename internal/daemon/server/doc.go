// Package server controls access to the daemon's API: listeners, connection limits, authentication by certificate, password or
// token, and web sessions. It receives the endpoints as a list and does not know the components behind them.
//
// Invariants:
//
//   - Local root connects through a unix socket and has full access.
//   - A certificate identifies a node, and the member list decides whether it is a member. A former member can only learn of its removal.
//   - Anonymous connections cannot crowd out members, whose calls decide leadership.
//   - A wrong password or token rate-limits only its source. No response or log reveals a secret.
package server
