// Package cluster manages the state that all nodes share: the cluster's identity, member list, settings, join tokens and secrets.
// It also implements the join protocol.
//
// Invariants:
//   - The member list in etcd is the source of truth. Every write is a compare-and-swap, so concurrent writers never silently
//     overwrite each other.
//   - One transaction consumes a join token and writes the new member. A refused join changes nothing. Only the host that began
//     an interrupted join can retry it, by proving possession of the same private keys.
//   - etcd never holds a plaintext secret, because a witness is a full etcd voter and can read every key. Tokens are hashed. The
//     secrets and the CA key are encrypted with the [SealingKey], which only data nodes have.
//   - Names and addresses in certificates come from the member list and the settings ([LeafSpecs]), never from a request.
//   - No type reveals a secret through fmt, slog or JSON.
package cluster
