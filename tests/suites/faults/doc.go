// Package faults injects faults into lab clusters while real clients record their operations and a packet capture records each
// host's outgoing traffic.
//
// After every fault, pure functions check these invariants on the recordings:
//
//   - every acknowledged row survives (in synchronous mode), and no refused row appears ([LostRows], [UnexpectedRows]);
//   - there is no split-brain: the terms of primaries do not overlap ([PrimaryTerms]);
//   - the operations on registers are linearizable ([CheckLinearizable]);
//   - an old primary answers none of its sessions once the new primary has acknowledged a write, according to the packet capture
//     rather than logs ([CheckFencing]).
//
// All times come from the test process's monotonic clock. An operation takes effect between its call and its return, so two
// operations are ordered only if the second was called after the first returned.
package faults
