// Package firewall restricts inbound access to pgha's ports or to the whole host.
//
// A [Policy] defines which sources may reach which ports. [Compile], a pure function, turns it into a printable [Ruleset].
// [Firewall] writes the ruleset to the kernel over netlink and detects drift. [ParseCustomRule] parses the operator's rules,
// [Diff] previews a policy change, and [DetectOthers] finds the host's other firewalls and the ports they block.
//
// policy.go and custom_rule.go define the policy. rules.go builds its rules from clause.go and set.go, which pair nft text with
// kernel expressions. firewall.go, drift.go and watch.go access the kernel. foreign.go simulates how other tables handle a
// packet.
//
// Invariants:
//   - Only the table "inet pgha" is written, always in full and in one batch, so the kernel never sees a partial policy.
//   - [ModePorts] drops only packets to pgha's ports and packets that a custom rule denies. It neither uses nor loads connection tracking.
//   - Rules for pgha's ports are stateless in every mode: revoking an address also cuts its open connections. In [ModeHost],
//     other established connections continue, even if they predate the table.
//   - Custom rules never block a member from pgha's ports. The first matching custom rule wins, and an unreachable rule is rejected.
//   - Temporary access expires in the kernel, without a running process.
//   - Every write is read back and compared, expression by expression and element by element.
//   - Packets must pass every firewall on the host. No rule here can admit a packet that another table drops, including the gate's.
package firewall
