package gate

import (
	"fmt"
	"time"
)

// Timers holds the gate's timing parameters, which are the same on all nodes.
type Timers struct {
	Promise       time.Duration // T, the write lease duration: how long the gate stays open without a commit
	RenewInterval time.Duration
	PollInterval  time.Duration // between a candidate's reads once a renewal is late
	TxnTimeout    time.Duration
	SettleDelay   time.Duration // how long a candidate's reads must have been succeeding
	RemedyDelay   time.Duration // a slower promotion gets one remedy and is later abandoned
	HungTimeout   time.Duration // the owner releases the gate if PostgreSQL hangs this long
	// HeartbeatTTL, if not 0, is how long one peer's grant holds the gate open; see HeartbeatMachine.
	HeartbeatTTL time.Duration
}

// TimersFor returns the timers of a profile: fast, instant, steady or wide. Unknown names default to fast.
func TimersFor(profile string) Timers {
	t := Timers{Promise: 2300 * time.Millisecond, RenewInterval: 500 * time.Millisecond, PollInterval: 100 * time.Millisecond,
		TxnTimeout: 400 * time.Millisecond, SettleDelay: time.Second, RemedyDelay: 3 * time.Second, HungTimeout: 15 * time.Second}
	switch profile {
	case "instant":
		t.HeartbeatTTL = 600 * time.Millisecond
	case "steady":
		t.Promise, t.RenewInterval, t.TxnTimeout = 6*time.Second, time.Second, 900*time.Millisecond
		t.SettleDelay, t.HungTimeout = 2*time.Second, 20*time.Second
	case "wide":
		t.Promise, t.RenewInterval = 15*time.Second, 2*time.Second
		t.PollInterval, t.TxnTimeout = 250*time.Millisecond, 1900*time.Millisecond
		t.SettleDelay, t.RemedyDelay, t.HungTimeout = 4*time.Second, 6*time.Second, 30*time.Second
	}
	return t
}

// Margin returns how long a candidate waits beyond a promise to allow for different clock rates. The kernel's timers follow the
// owner's clock, which chrony slews by up to 8.3% (maxslewrate), while the candidate's clock is never slewed (see SystemClock).
// Slewing accounts for 9.1% of the promise; the rest covers crystal drift and timer granularity.
func Margin(promise time.Duration) time.Duration { return 50*time.Millisecond + promise*11/100 }

// Validate checks the protocol's timing requirements. Three renewals must fit in a promise, so that one lost message never closes
// a gate, and SettleDelay must let a live owner renew first.
func (t Timers) Validate() error {
	switch {
	case t.RenewInterval <= 0 || t.PollInterval <= 0 || t.TxnTimeout <= 0:
		return fmt.Errorf("gate timers: renewal interval %s, poll interval %s and timeout %s must be above 0",
			t.RenewInterval, t.PollInterval, t.TxnTimeout)
	case t.TxnTimeout > t.RenewInterval:
		return fmt.Errorf("gate timers: a timeout of %s does not fit between renewals %s apart", t.TxnTimeout, t.RenewInterval)
	case t.Promise < 3*t.RenewInterval+t.TxnTimeout:
		return fmt.Errorf("gate timers: a write lease of %s is too short for three renewals %s apart and a timeout of %s",
			t.Promise, t.RenewInterval, t.TxnTimeout)
	case t.HeartbeatTTL != 0 && (t.HeartbeatTTL < 5*HeartbeatInterval || t.HeartbeatTTL > MaxHeartbeatTTL):
		return fmt.Errorf("gate timers: a heartbeat lease of %s is not between five intervals of %s and %s",
			t.HeartbeatTTL, HeartbeatInterval, MaxHeartbeatTTL)
	case t.SettleDelay < t.RenewInterval+t.TxnTimeout:
		return fmt.Errorf("gate timers: a settling time of %s is too short for a renewal interval of %s", t.SettleDelay, t.RenewInterval)
	}
	return nil
}
