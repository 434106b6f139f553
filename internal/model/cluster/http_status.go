package cluster

// Repeatable reports whether the join may be retried with the same files: either this node did not cause the error, or the member
// may already have been written.
func (e *Error) Repeatable() bool {
	switch e.Code {
	case CodeMembership, CodeUnavailable, CodeUnreachable, CodeCannotSign, CodeTooManyAttempts:
		return true
	}
	return false
}
