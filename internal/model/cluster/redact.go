package cluster

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
)

// errSecretJSON keeps secrets out of JSON logs and plaintext files. Encoding fails because a redacted value would go unnoticed
// until the next read.
var errSecretJSON = errors.New("a value that contains secrets cannot be encoded as JSON: encrypt it")

// Every type that holds a secret has the same three methods, by value: Format
// (which fmt prefers for every verb, unlike String), LogValue and MarshalJSON.

// Format omits the secret for every verb.
func (t Token) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, t.String()) }

// String describes the token without its secret.
func (t Token) String() string {
	return fmt.Sprintf("token %s (%s, cluster %s)", t.ID, string(t.Role), t.ClusterID)
}

// LogValue keeps the secret out of logs.
func (t Token) LogValue() slog.Value { return slog.StringValue(t.String()) }

// MarshalJSON always fails.
func (t Token) MarshalJSON() ([]byte, error) { return nil, errSecretJSON }

// Format omits the secret for every verb.
func (s SharedSecret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, s.String()) }

// String returns only the secret's ID.
func (s SharedSecret) String() string { return "shared secret " + s.ID }

// LogValue keeps the secret out of logs.
func (s SharedSecret) LogValue() slog.Value { return slog.StringValue(s.String()) }

// MarshalJSON always fails.
func (s SharedSecret) MarshalJSON() ([]byte, error) { return nil, errSecretJSON }

// Format omits the secret for every verb.
func (r JoinRequest) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, r.String()) }

// String describes the request without the token's secret.
func (r JoinRequest) String() string {
	return fmt.Sprintf("join request of %s (%s, %s) with token %s", r.Name, string(r.Role), r.Addr, r.TokenID)
}

// LogValue keeps the secret out of logs.
func (r JoinRequest) LogValue() slog.Value { return slog.StringValue(r.String()) }

// MarshalJSON always fails; [Join] sends the request.
func (r JoinRequest) MarshalJSON() ([]byte, error) { return nil, errSecretJSON }

// Format omits the secrets for every verb.
func (r JoinResponse) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, r.String()) }

// String describes the response without its secrets.
func (r JoinResponse) String() string {
	return fmt.Sprintf("join response of cluster %s (%s) with %d members", r.Name, r.ID, len(r.Members))
}

// LogValue keeps the secrets out of logs.
func (r JoinResponse) LogValue() slog.Value { return slog.StringValue(r.String()) }

// MarshalJSON always fails; [Server.Handler] sends the response.
func (r JoinResponse) MarshalJSON() ([]byte, error) { return nil, errSecretJSON }

// Format omits the secrets for every verb.
func (s Secrets) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, s.String()) }

// String returns a placeholder.
func (s Secrets) String() string { return "secrets (redacted)" }

// LogValue keeps the secrets out of logs.
func (s Secrets) LogValue() slog.Value { return slog.StringValue(s.String()) }

// MarshalJSON always fails; see [EncryptSecrets].
func (s Secrets) MarshalJSON() ([]byte, error) { return nil, errSecretJSON }

// Format omits the key for every verb.
func (k SealingKey) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, k.String()) }

// String returns a placeholder.
func (k SealingKey) String() string { return "sealing key (redacted)" }

// LogValue keeps the key out of logs.
func (k SealingKey) LogValue() slog.Value { return slog.StringValue(k.String()) }

// MarshalJSON always fails; see [SealingKey.Save].
func (k SealingKey) MarshalJSON() ([]byte, error) { return nil, errSecretJSON }
