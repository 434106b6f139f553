package patroni

import "time"

// These values are shared with assets/launcher/pgha_transfer.py.
const (
	// TransferSilence is how long a copy or a rewind waits for its peer. TCP's backoff can double a pause of a minute.
	TransferSilence = 3 * time.Minute
	// FailedCopyText begins the report of a failed attempt to copy the primary.
	FailedCopyText = "the last copy from the primary failed"
)

// WALShortageText follows the name of a member in the primary's warning that it nears the limit of its slot.
const WALShortageText = "may run out of WAL"
