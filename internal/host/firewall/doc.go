// Package firewall keeps strangers away from the node: from its own ports, or
// from the whole host.
//
// A [Policy] says who may reach what; [Compile] turns it into a [Ruleset], a pure
// function with a readable text; [Firewall] puts the ruleset into the kernel over
// netlink and compares it with what is there. [ParseExtra] reads the rules of the
// operator's own, [Difference] tells what a change would come to, [Coexisting]
// finds the other firewalls of the host, and what they keep shut.
//
// The files: policy.go and extra.go what is wanted, rules.go the rules for it,
// clause.go and set.go their parts, each as nft's text and as the kernel's
// expressions together; firewall.go, difference.go and watch.go the kernel;
// foreign.go what other tables do with a packet.
//
// Invariants:
//
//   - Only the table "inet pgha" is ever written, and always as a whole in one
//     batch: the kernel never sees a half of a policy.
//   - In [ModePorts] only packets to pgha's ports, and those that a rule of the
//     operator's denies, can be dropped. Nothing asks connection tracking, and so
//     it is not loaded.
//   - Rules for pgha's ports hold no connection state in any mode: an address that
//     loses its permission loses its open connections too. In [ModeHost] packets of
//     other connections that are there go on, those from before the table among
//     them.
//   - No rule of the operator's keeps a member from pgha's ports. Among themselves,
//     the first that matches decides, and one that could never decide is refused.
//   - What is open for a time alone, the kernel itself shuts: no process is needed.
//   - What was written is read back and compared, expression by expression and
//     element by element.
//   - Packets have to pass every firewall of the host: what another drops, the
//     gate's table among them, no rule here can let in.
package firewall
