package main

import "time"

// tunedSystem is the stock system with the shortest timers that Patroni accepts.
const tunedSystem = "tuned"

// stockTimers are the settings in which the two systems of packages differ.
type stockTimers struct {
	TTL, LoopWait, RetryTimeout, PrimaryStartTimeout int    // Patroni's, in seconds
	Checks, CheckTimeout                             string // HAProxy's
}

var timersBySystem = map[string]stockTimers{
	"stock": {TTL: 30, LoopWait: 10, RetryTimeout: 10, PrimaryStartTimeout: 300, Checks: "inter 3s fall 3 rise 2", CheckTimeout: "5s"},
	// Patroni 4.0 raises lower values to these. A single failed check must not close all sessions, so a second one confirms it.
	tunedSystem: {TTL: 20, LoopWait: 1, RetryTimeout: 3, PrimaryStartTimeout: 0,
		Checks: "inter 250ms fastinter 100ms fall 2 rise 1", CheckTimeout: "2s"},
}

// faultDelay spreads the runs over Patroni's loop. A cluster becomes healthy in a turn of that loop, so each fault would otherwise
// come at the same point of it. The delay is 0 for pgha, which does not wait for that loop.
func faultDelay(system string, round, runs int) time.Duration {
	return time.Duration(timersBySystem[system].LoopWait*round) * time.Second / time.Duration(runs)
}
