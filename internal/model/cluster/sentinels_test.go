package cluster

// Sentinels for the codes that only the tests distinguish.
var (
	ErrTokenVersion = &Error{Code: CodeTokenVersion}
	ErrTokenUnknown = &Error{Code: CodeTokenUnknown}
	ErrTokenLocked  = &Error{Code: CodeTokenLocked}
	ErrTokenRevoked = &Error{Code: CodeTokenRevoked}
	ErrTokenExpired = &Error{Code: CodeTokenExpired}
	ErrTokenUsed    = &Error{Code: CodeTokenUsed}
	ErrTokenRole    = &Error{Code: CodeTokenRole}
	ErrTokenName    = &Error{Code: CodeTokenName}
	ErrNameTaken    = &Error{Code: CodeNameTaken}
	ErrAddressTaken = &Error{Code: CodeAddressTaken}
	ErrClockSkew    = &Error{Code: CodeClockSkew}
	ErrPGMajor      = &Error{Code: CodePGMajor}
	ErrVersion      = &Error{Code: CodeVersion}
	ErrCannotSign   = &Error{Code: CodeCannotSign}
	ErrMembership   = &Error{Code: CodeMembership}
	ErrUnreachable  = &Error{Code: CodeUnreachable}
	ErrPinMismatch  = &Error{Code: CodePinMismatch}
	ErrNoCluster    = &Error{Code: CodeNoCluster}
	ErrNoToken      = &Error{Code: CodeNoToken}
)
