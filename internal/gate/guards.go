package gate

// guards is the set of disabled safety rules. It is empty in production; mutation tests disable one rule at a time and expect the
// simulation to find a violation.
type guards uint32

// The rules that can be disabled.
const (
	guardLeader           guards = 1 << iota // every commit compares the leader key
	guardRecord                              // every commit compares the record's revision
	guardLease                               // a takeover compares the lease of the member key
	guardSync                                // a takeover compares the sync key
	guardSendTime                            // a promise counts from before the send
	guardMargin                              // a candidate waits an extra margin
	guardAdmission                           // only the owner is promoted
	guardQuorum                              // a candidate has had a quorum for a while
	guardWallDeadline                        // the kernel's deadline is absolute
	guardOutput                              // outgoing packets are blocked too
	guardCloseFirst                          // a replica's gate closes before a promotion is admitted
	guardOutstanding                         // a promise covers any longer, earlier promise
	guardOath                                // a member that has agreed not to take over keeps that oath
	guardUnanimous                           // without a quorum the gate stays open only if all others agree
	guardPendingPromotion                    // a replica's gate stays closed while a promotion may be pending
	guardRevoked                             // no heartbeat lease is granted for a revoked revision
	guardBoot                                // a new heartbeat process grants leases only for newer revisions
	guardGrantExpiry                         // a revocation waits for earlier grants to expire
	guardAllPeers                            // all listed peers must revoke
	guardRequestTime                         // a grant counts from before the request
	guardKernelFirst                         // a record lists peers only once the kernel requires heartbeats
	guardCommitFirst                         // the kernel requires heartbeats until a record without peers is committed
	guardListedPeers                         // only listed peers hold the gate open
	guardWatermark                           // a node whose WAL ends before the acknowledged position is not promoted
	guardRemote                              // a remote replica is not promoted
	guardSeal                                // the last promise before a site move (a sealed record) never expires
	guardKeepSeal                            // a sealed record is not released
	guardSoleCopy                            // in strict mode a replica takes over only if no other could confirm commits
	guardNeverOpened                         // the last primary returns only if the gate of its successor has not opened
	guardStrictConfig                        // the proof of strict mode holds only for one configuration; patroni.ParseView checks that
	guardWritableClaim                       // a writable PostgreSQL claims the lease only on the node that served last
	lastGuard
)

// enabled reports whether the rule applies, which in production it always does.
func (g guards) enabled(rule guards) bool { return g&rule == 0 }
