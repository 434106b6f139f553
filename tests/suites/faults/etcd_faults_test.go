//go:build full

package faults

import (
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
)

var etcdFaults = []fault{
	{
		name: "both-leaders-lost", description: "etcd's leader is on the primary's host, which loses power",
		quick: true, expect: expectFailover, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			r.moveEtcdLeaderToPrimary()
			r.powerOff(r.primary)
			return func() { r.powerOn(r.primary) }
		},
	},
	{
		name: "both-leaders-silent", description: "etcd's leader is on the primary's host, whose packets are dropped",
		expect: expectFailover, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			r.moveEtcdLeaderToPrimary()
			r.must(r.Lab.Isolate(r.primary))
			return func() { r.must(r.Lab.Rejoin(r.primary)) }
		},
	},
	{
		name: "witness-power-off", description: "the witness loses power", expect: expectNoFailover,
		minDuration: 15 * time.Second, maxGap: maxMinorGap,
		inject: func(r *trial) func() {
			r.powerOff("witness")
			return func() { r.powerOn("witness") }
		},
	},
	{
		name: "witness-then-primary", description: "the witness loses power, then the primary's host; the witness returns first",
		expect: expectFailover, maxGap: 4 * time.Minute,
		inject: func(r *trial) func() {
			r.powerOff("witness")
			r.waitUnreachable(r.replica, "witness")
			r.powerOff(r.primary)
			r.waitUnreachable(r.replica, r.primary)
			r.powerOn("witness") // promotion is impossible before this
			return func() { r.powerOn(r.primary) }
		},
	},
	{
		name: "quorum-lost", description: "etcd's members cannot reach each other for 10 s; other traffic flows", quick: true,
		expect: expectNoFailover, minDuration: 10 * time.Second, maxGap: 8 * time.Second, inject: partitionEtcdPeers,
	},
	{
		name:        "quorum-lost-long",
		description: "etcd's members cannot reach each other for 60 s, beyond Patroni's retry timeout; other traffic flows",
		expect:      expectNoFailover, minDuration: 60 * time.Second, maxGap: 8 * time.Second,
		inject: func(r *trial) func() {
			heal := partitionEtcdPeers(r)
			r.holdFault(40 * time.Second)
			// HAProxy can no longer query Patroni, but must still accept new sessions.
			late := r.history.Now()
			for _, h := range dataHosts {
				r.startClient("late client of "+h, r.mustTarget(h, readWritePort, r.Lab.Dial))
			}
			r.waitForAllClients(late)
			return heal
		},
	},
	{
		name:        "quorum-frozen",
		description: "SIGSTOP to pgha on the replica and on the witness for 10 s: the primary cannot renew its write lease",
		expect:      expectNoFailover, maxGap: 40 * time.Second,
		script: func(r *trial) {
			heal1, heal2 := r.suspend(r.replica, isDaemon), r.suspend("witness", isDaemon)
			r.holdFault(10 * time.Second)
			heal1()
			heal2()
		},
	},
	{
		name: "quorum-killed", description: "replica and witness lose power and return", expect: expectEither, maxGap: 4 * time.Minute,
		inject: func(r *trial) func() {
			r.powerOff(r.replica, "witness")
			r.holdFault(10 * time.Second)
			r.powerOn("witness")
			r.powerOn(r.replica)
			return func() {}
		},
	},
}

// moveEtcdLeaderToPrimary makes the primary's host the etcd leader, but only briefly: leadership returns to the witness once that
// is seen to be reachable.
func (r *trial) moveEtcdLeaderToPrimary() {
	r.Helper()
	r.must(r.Lab.Isolate("witness"))
	r.waitFor("etcd's leader to be on "+r.primary, func() error { return r.moveEtcdLeader(r.primary) })
	r.must(r.Lab.Rejoin("witness"))
	r.injectedAt = r.history.Now()
}

func partitionEtcdPeers(r *trial) func() {
	r.must(r.Lab.CutPort(etcdPeerPort))
	return func() { r.must(r.Lab.HealPort(etcdPeerPort)) }
}

// waitUnreachable waits until observer reports peer as unreachable.
func (r *trial) waitUnreachable(observer, peer string) {
	r.Helper()
	_, err := r.WaitStatus(timeoutContext(r.T, waitTimeout), observer, peer+" to be missed", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == peer && !m.Reachable })
	})
	r.must(err)
}

// awaitLockExpiry waits for the cluster lock of an interrupted operation, which would refuse the next trial's operation.
func (r *trial) awaitLockExpiry() {
	r.Helper()
	client, err := r.newEtcdClient(r.primary)
	r.must(err)
	defer func() { _ = client.Close() }()
	r.waitFor("the expiry of the cluster lock", func() error {
		locks, err := client.Get(timeoutContext(r.T, 5*time.Second), "/pgha-operation/", clientv3.WithPrefix())
		if err == nil && locks.Count > 0 {
			return fmt.Errorf("it is held by %s", locks.Kvs[0].Value)
		}
		return err
	})
}
