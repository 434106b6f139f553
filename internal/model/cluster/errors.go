package cluster

import (
	"errors"
	"fmt"
	"net/http"

	"pgha/internal/base/reasons"
)

// Code identifies the reason for a refusal. Codes are part of the join protocol, so their meaning must never change.
type Code string

// The reasons for which a join, a renewal or a store operation is refused.
const (
	CodeBadRequest      Code = "bad_request"
	CodeTokenMalformed  Code = "token_malformed"
	CodeTokenVersion    Code = "token_version"
	CodeTokenUnknown    Code = "token_unknown"
	CodeTokenLocked     Code = "token_locked"
	CodeTokenRevoked    Code = "token_revoked"
	CodeTokenExpired    Code = "token_expired"
	CodeTokenUsed       Code = "token_used"
	CodeTokenRole       Code = "token_role"
	CodeTokenName       Code = "token_name"
	CodeNameTaken       Code = "name_taken"
	CodeAddressTaken    Code = "address_taken"
	CodeClockSkew       Code = "clocks_apart"
	CodePGMajor         Code = "pg_major"
	CodeVersion         Code = "version"
	CodeCannotSign      Code = "cannot_sign"
	CodeMembership      Code = "membership"
	CodeUnavailable     Code = "unavailable"
	CodeTooManyAttempts Code = "too_many_attempts"
	CodeUnreachable     Code = "unreachable"
	CodePinMismatch     Code = "pin_mismatch"
	CodeOtherCluster    Code = "other_cluster"
	CodeConflict        Code = "conflict"
	CodeNoCluster       Code = "no_cluster"
	CodeNoMember        Code = "no_member"
	CodeNoToken         Code = "no_token"
	// CodeUnauthenticated means that a password, token or certificate is missing or wrong.
	CodeUnauthenticated Code = "unauthenticated"
	// CodeForbidden means that the credential is valid but does not permit the request.
	CodeForbidden Code = "forbidden"
)

// Error is a refusal with a machine-readable code and a human-readable message. It is also the body of the join API's error responses.
type Error struct {
	Code    Code   `json:"code"`
	Message string `json:"message"`
	// Reason is set for the few failures that callers must tell from others with the same code. Test it with [errors.Is].
	Reason reasons.Reason `json:"reason,omitempty"`
	// cause is only logged locally, never sent.
	cause error
}

// Error returns the message; it is complete without the code.
func (e *Error) Error() string {
	if e.Message == "" {
		return string(e.Code)
	}
	return e.Message
}

// Unwrap returns the reason and the underlying error, if any.
func (e *Error) Unwrap() error {
	if e.Reason == "" {
		return e.cause
	}
	return errors.Join(e.Reason, e.cause)
}

// Is makes errors.Is(err, ErrConflict) compare codes.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Message == "" && t.Code == e.Code
}

// Sentinels for errors.Is, for the codes that callers distinguish. Errors returned carry the same code and a message.
var (
	ErrBadRequest      = &Error{Code: CodeBadRequest}
	ErrTokenMalformed  = &Error{Code: CodeTokenMalformed}
	ErrUnavailable     = &Error{Code: CodeUnavailable}
	ErrTooManyAttempts = &Error{Code: CodeTooManyAttempts}
	ErrOtherCluster    = &Error{Code: CodeOtherCluster}
	ErrConflict        = &Error{Code: CodeConflict}
	ErrNoMember        = &Error{Code: CodeNoMember}
	ErrUnauthenticated = &Error{Code: CodeUnauthenticated}
)

func newError(c Code, format string, args ...any) *Error {
	e := &Error{Code: c, Message: fmt.Sprintf(format, args...)}
	for _, arg := range args {
		if quoted, isError := arg.(error); isError && e.Reason == "" {
			e.Reason = reasons.Of(quoted)
		}
	}
	return e
}

// Errorf returns an [*Error] with the given code and a formatted message. An error among args passes on its reason.
func Errorf(c Code, format string, args ...any) error { return newError(c, format, args...) }

// withCause attaches a cause that may appear only in the local log.
func (e *Error) withCause(cause error) *Error {
	e.cause = cause
	return e
}

// HTTPStatus returns the HTTP status for the code.
func (c Code) HTTPStatus() int {
	switch c {
	case CodeBadRequest, CodeTokenMalformed, CodeTokenVersion:
		return http.StatusBadRequest
	case CodeTokenUnknown, CodeTokenLocked, CodeTokenRevoked, CodeTokenExpired, CodeTokenUsed, CodeUnauthenticated:
		return http.StatusUnauthorized
	case CodeTokenRole, CodeTokenName, CodeNoMember, CodeOtherCluster, CodeForbidden:
		return http.StatusForbidden
	case CodeTooManyAttempts:
		return http.StatusTooManyRequests
	case CodeNameTaken, CodeAddressTaken, CodeClockSkew, CodePGMajor, CodeVersion, CodeConflict:
		return http.StatusConflict
	default:
		return http.StatusServiceUnavailable
	}
}

func isCode(err error, c Code) bool { return errors.Is(err, &Error{Code: c}) }

// Repeatable reports whether the join may be retried with the same files: either this node did not cause the error, or the member
// may already have been written.
func (e *Error) Repeatable() bool {
	switch e.Code {
	case CodeMembership, CodeUnavailable, CodeUnreachable, CodeCannotSign, CodeTooManyAttempts:
		return true
	}
	return false
}
