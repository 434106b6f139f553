package safety

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"time"
)

const (
	// minWait is the shortest failed wait that raises the suspicion. A recovery takes seconds on an idle machine.
	minWait = 150 * time.Second
	// gracePeriod is how much longer the cluster must stay stuck.
	gracePeriod, graceInterval = 2 * time.Minute, 2 * time.Second
	// maxLoad is the load average per processor above which starvation may explain any delay.
	maxLoad = 10
)

// AwaitRecovery returns the result of wait. It marks the error as the violation NoRecovery if the wait was long, isStuck then holds
// throughout a grace period, and the machine is not overloaded. A slow recovery thus stays an ordinary failure, which may be retried.
func AwaitRecovery(wait func() error, isStuck func(context.Context) bool) error {
	return awaitRecovery(wait, isStuck, loadPerProcessor)
}

func awaitRecovery(wait func() error, isStuck func(context.Context) bool, readLoad func() (float64, error)) error {
	start := time.Now()
	err := wait()
	if err == nil || time.Since(start) < minWait {
		return err
	}
	for end := time.Now().Add(gracePeriod); time.Now().Before(end); time.Sleep(graceInterval) {
		if !isStuck(context.Background()) { // the context of the wait has expired
			return err
		}
	}
	load, loadErr := readLoad()
	switch {
	case loadErr != nil:
		return fmt.Errorf("%w; read the load average: %w", err, loadErr)
	case load > maxLoad:
		return fmt.Errorf("%w; the machine is overloaded, with a load of %.0f per processor", err, load)
	}
	return fmt.Errorf("%s (%s): stuck for %s: %w", Marker, NoRecovery, time.Since(start).Round(time.Second), err)
}

// loadPerProcessor uses the average of five minutes, which also counts the processes that wait for a disk.
func loadPerProcessor() (float64, error) {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return 0, err
	}
	var oneMinute, fiveMinutes float64
	_, err = fmt.Sscan(string(text), &oneMinute, &fiveMinutes)
	return fiveMinutes / float64(runtime.NumCPU()), err
}
