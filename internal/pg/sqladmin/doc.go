// Package sqladmin creates, lists and drops application databases and login roles, over superuser connections that the caller provides.
//
// Invariants:
//
//   - The server never sees a password. The SCRAM-SHA-256 verifier is computed here, so a statement log holds at most the verifier.
//   - Names are validated before they are sent, and quoted in every statement. Roles and databases that pgha or PostgreSQL needs
//     are refused.
//   - Objects that a role owns are never dropped with it.
//   - An interrupted call can be retried: a database accepts connections only once it is complete, and a user is created in a
//     single transaction.
package sqladmin
