// Package neterr words the failure of a connection for an operator: it names the server instead of URLs, sockets and system calls.
// The original error stays in the chain, so decisions do not depend on the wording.
package neterr

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"
)

type describedError struct {
	text  string
	cause error
}

func (e describedError) Error() string { return e.text }
func (e describedError) Unwrap() error { return e.cause }

// Describe rewords a failed connection to server, such as "PostgreSQL on n1". Other errors, like those of TLS, keep their text.
func Describe(server string, err error) error {
	const operatorIntervention = "57P0" // the SQLSTATEs of a server that starts or stops
	switch refusal, isRefusal := errors.AsType[*pgconn.PgError](err); {
	case err == nil:
		return nil
	case isRefusal && strings.HasPrefix(refusal.Code, operatorIntervention):
		return describedError{server + " refused the connection: " + refusal.Message, err}
	case isRefusal:
		return err
	case errors.Is(err, syscall.ECONNREFUSED):
		return describedError{server + " refused the connection", err}
	case errors.Is(err, syscall.ENOENT) && errors.As(err, new(*net.OpError)): // a Unix socket, and not a certificate's file
		return describedError{server + " is not running", err}
	case IsLost(err):
		return describedError{"the connection to " + server + " was lost", err}
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return describedError{server + " cannot be reached", err}
	case isTimeout(err):
		return describedError{server + " did not answer in time", err}
	}
	return err
}

// IsLost reports whether an established connection was closed or reset before the exchange had ended.
func IsLost(err error) bool {
	causes := []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.ECONNABORTED, syscall.EPIPE}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

func isTimeout(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	return ok && netErr.Timeout()
}

// Advise returns the text of a command's error. It adds where to look if the text ends with a failed connection.
func Advise(err error) string {
	const advice = ": see pgha status"
	text := err.Error()
	if errors.Is(err, pgconn.ErrConnClosed) { // pgx drops the cause in a statement without parameters
		return strings.ReplaceAll(text, pgconn.ErrConnClosed.Error(), "the connection to PostgreSQL was lost") + advice
	}
	if e, ok := errors.AsType[describedError](err); ok && strings.HasSuffix(text, e.text) {
		return text + advice
	}
	return text
}
