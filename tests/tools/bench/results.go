package main

import "time"

// Run is the result of injecting a fault once into a system, stored as a line of the results.
type Run struct {
	System string    `json:"system"`
	Row    string    `json:"row"`
	Date   time.Time `json:"date"`
	On     string    `json:"on"` // the versions and the machine

	Gap        Millis         `json:"gap_ms"`   // the longest time without an acknowledged write
	After      Millis         `json:"after_ms"` // start of the gap, relative to the fault
	Errors     int            `json:"errors"`   // seen by clients
	Kinds      map[string]int `json:"kinds,omitempty"`
	Lost       int            `json:"lost"` // acknowledged commits missing at the end
	Moved      bool           `json:"moved"`
	SplitBrain Millis         `json:"two_primaries_ms"` // for how long two servers acknowledged writes
	Phases     *Phases        `json:"phases,omitempty"`
	// ClosedSessions counts the pooled sessions that the fault closed. Errors does not include them.
	ClosedSessions int `json:"closed_sessions,omitempty"`
	// Rate and Busy are the acknowledged writes per second and the CPU utilization before the fault. Only scaling steps set them.
	Rate float64 `json:"rate,omitempty"`
	Busy float64 `json:"busy,omitempty"`
	// Broken is the reason why the cluster did not recover automatically, if any.
	Broken string `json:"broken,omitempty"`
}

// Millis is a duration in milliseconds, to a hundredth.
type Millis float64

func ms(d time.Duration) Millis { return Millis(d.Round(10*time.Microsecond).Microseconds()) / 1000 }

// Phases holds the durations of a failover's consecutive phases, as recorded by pgha.
type Phases struct {
	At      time.Time `json:"at"`
	Detect  Millis    `json:"detect_ms"`
	Fence   Millis    `json:"fence_ms"`
	Admit   Millis    `json:"admit_ms"`
	Promote Millis    `json:"promote_ms"`
	Route   Millis    `json:"route_ms"`
}
