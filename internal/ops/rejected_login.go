package ops

import "time"

// RejectedLoginPause is the wait before pgha repeats a password that another system has rejected. It exceeds the 30 minutes for which
// such systems commonly count wrong passwords, or lock an account.
const RejectedLoginPause = 35 * time.Minute
