package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// etcd's timers are the same in every profile, because they cannot change at run time and must match on all members. A longer
// stall causes an election, which the write lease of every profile outlasts.
const (
	EtcdHeartbeatInterval = 100 * time.Millisecond
	EtcdElectionTimeout   = time.Second
)

// validateProfile checks that a profile exists and that its timers are consistent. A rejected profile must not be applied.
func validateProfile(name string) error {
	if !slices.Contains(cluster.Profiles, name) {
		return fmt.Errorf("profile %q is not known: use one of %s", name, strings.Join(cluster.Profiles, ", "))
	}
	dynamic := patroni.DesiredDynamic(patroni.Config{Profile: name})
	seconds := func(key string) time.Duration {
		n, _ := dynamic[key].(int)
		return time.Duration(n) * time.Second
	}
	err := validateTimers(gate.TimersFor(name), EtcdElectionTimeout, seconds("ttl"), seconds("loop_wait"), seconds("retry_timeout"))
	if err != nil {
		return fmt.Errorf("profile %s: %w", name, err)
	}
	return nil
}

// validateTimers checks the gate's timers, etcd's election timeout and Patroni's timers against each other.
func validateTimers(g gate.Timers, election, ttl, loop, retry time.Duration) error {
	errs := []error{g.Validate()}
	must := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	must(loop > 0 && retry > 0, "Patroni's loop_wait %s and retry_timeout %s must be above 0", loop, retry)
	must(ttl >= loop+2*retry, "Patroni's ttl of %s is below loop_wait %s plus twice retry_timeout %s: "+
		"the leader key would expire while Patroni is still retrying", ttl, loop, retry)
	must(g.Promise < retry, "the write lease of %s is not below Patroni's retry_timeout of %s: "+
		"Patroni would demote a primary that still holds the lease", g.Promise, retry)
	must(g.Promise+gate.Margin(g.Promise) < ttl, "the write lease of %s is not below Patroni's ttl of %s", g.Promise, ttl)
	must(election < g.Promise, "an etcd election takes %s, and the write lease lasts only %s: "+
		"a change of etcd's leader would fence the primary", election, g.Promise)
	return errors.Join(errs...)
}
