package patroni

import (
	"strings"
	"time"

	"pgha/internal/base/reasons"
)

// These values are shared with assets/launcher/pgha_transfer.py.
const (
	// TransferSilence is how long a copy or a rewind waits for its peer. TCP's backoff can double a pause of a minute.
	TransferSilence = 3 * time.Minute
	// FailedCopyText begins the report of a failed attempt to copy the primary.
	FailedCopyText = "the last copy from the primary failed"
)

// LauncherProblemReason returns the reason of a problem that the launcher has reported from Patroni's process, or "".
func LauncherProblemReason(report string) reasons.Reason {
	if strings.Contains(report, FailedCopyText) {
		return reasons.CopyFailed
	}
	return ""
}
