package pgdata

import "time"

// CheckRecoverableDuring is [CheckRecoverable] with an event between the reading of pg_control and that of the WAL.
func CheckRecoverableDuring(dir string, event func()) (attempts int, err error) {
	err = withRecoveryPoints(dir, func(points recoveryPoints) error {
		if attempts++; attempts == 1 {
			event()
		}
		return checkRecoverable(dir, points, time.Now().Add(time.Hour))
	})
	return attempts, err
}
