package gate

// guards is the set of rules that are off. It is empty in every program; the
// tests take one rule out at a time to see that the simulation misses it.
type guards uint32

// The rules that can be taken out.
const (
	guardLeader      guards = 1 << iota // every commit compares the leader key
	guardRecord                         // every commit compares the record's revision
	guardLease                          // a takeover compares the lease of the member key
	guardSync                           // a takeover compares the sync key
	guardSend                           // a promise counts from before the send
	guardMargin                         // a candidate waits a margin more
	guardAdmission                      // nobody is promoted who is not the owner
	guardQuorum                         // a candidate has had a quorum for a while
	guardPause                          // the kernel's deadline is absolute
	guardOutput                         // answers are stopped too
	guardShutFirst                      // a replica's gate is shut before PostgreSQL may be promoted
	guardOutstanding                    // a shorter promise covers a longer one before it
	guardOath                           // who promised to keep off keeps off
	guardAsk                            // without a quorum the gate stays open only if all others agree
	guardPermit                         // a replica's gate stays shut while a promotion may be to come
	guardClosed                         // who has closed a record holds no gate open by it
	guardBoot                           // a heart that has started answers for newer records alone
	guardOver                           // a record is closed once what was answered for it is over
	guardAll                            // all whom the record names must have closed it
	guardAsked                          // an answer counts from before the question
	guardNeeds                          // a record tells of contact only once the kernel needs it
	guardTied                           // the kernel needs contact until a record without it is committed
	guardNamed                          // nobody holds the gate open whom the record does not name
	guardWatermark                      // a node whose WAL ends before the acknowledged position is not promoted
	lastGuard
)

func (g guards) on(rule guards) bool { return g&rule == 0 }
