package patroni

import (
	"cmp"
	"path/filepath"
)

// timers holds the timeouts of a profile, in seconds.
type timers struct {
	ttl, loopWait, retryTimeout int
	replication                 int // timeout for a replication peer
}

// timers returns the timeouts of c's profile.
//
// The gate detects and replaces a failed primary long before ttl expires. ttl only bounds Patroni's own failover, and a short
// value would add needless demotions. retry_timeout is how long etcd may be unreachable before a healthy primary is demoted: a
// restart of pgha and its embedded etcd must take much less. loop_wait + 2*retry_timeout must not exceed ttl.
func (c Config) timers() timers {
	switch c.Profile {
	case ProfileSteady:
		return timers{ttl: 60, loopWait: 5, retryTimeout: 20, replication: 10}
	case ProfileWide:
		return timers{ttl: 90, loopWait: 10, retryTimeout: 40, replication: 20}
	default:
		return timers{ttl: 60, loopWait: 5, retryTimeout: 20, replication: 5}
	}
}

// tls12Ciphers restricts TLS 1.2 to ciphers with forward secrecy and authenticated encryption, in OpenSSL syntax. TLS 1.3 has no others.
const tls12Ciphers = "ECDHE+AESGCM:ECDHE+CHACHA20"

// logLinePrefix has the client's address first, because a client chooses the names after it, even before it has logged in.
const logLinePrefix = "%m [%p] %q%r %u@%d/%a "

// profileParameters names the default parameters that depend on the profile.
var profileParameters = []string{
	"wal_sender_timeout", "wal_receiver_timeout", "tcp_keepalives_idle",
}

// defaultParameters returns the parameters that pgha sets identically on every node.
func (c Config) defaultParameters() map[string]any {
	t := c.timers()
	seconds := func(n int) string { return itoa(n) + "s" }
	return map[string]any{
		"unix_socket_directories": c.SocketDir,
		"unix_socket_permissions": "0700",

		"ssl":                      "on",
		"ssl_cert_file":            c.PostgresBundle,
		"ssl_key_file":             c.PostgresBundle,
		"ssl_ca_file":              cmp.Or(c.PostgresCAFile, c.CAFile),
		"ssl_min_protocol_version": "TLSv1.2",
		"ssl_ciphers":              tls12Ciphers,
		"password_encryption":      "scram-sha-256",

		"wal_sender_timeout":           seconds(t.replication),
		"wal_receiver_timeout":         seconds(t.replication),
		"wal_receiver_status_interval": "1s",
		// Keeps long queries on a replica, such as pg_dump's, from being cancelled when the primary vacuums rows that they need.
		// pgha clears the feedback of an unreachable replica.
		"hot_standby_feedback": "on",
		// The slot of a rejoining former primary appears a moment late.
		"wal_retrieve_retry_interval": "500ms",

		// A client or HAProxy that vanished must not hold locks for long. These equal HAProxy's keepalives, so that a session
		// on the bypass survives the same loss of packets.
		"tcp_keepalives_idle":     seconds(t.replication),
		"tcp_keepalives_interval": "2s",
		"tcp_keepalives_count":    "3",
		// Detects a client that disconnects during a long statement.
		"client_connection_check_interval": "10s",
		// A timeout would also disconnect live clients that read slowly. pgha itself detects dead clients with data in flight.
		"tcp_user_timeout": "0",

		"superuser_reserved_connections": "5",
		"random_page_cost":               "1.1",

		"logging_collector": "on",
		"log_destination":   "stderr,csvlog", // the audit reads the CSV files, in which no name can imitate a record
		"log_directory":     filepath.Join(c.LogDir, "postgres"),
		// One file per weekday, overwritten a week later.
		"log_filename":             "postgresql-%a.log",
		"log_rotation_age":         "1d",
		"log_rotation_size":        "0",
		"log_truncate_on_rotation": "on",
		"log_file_mode":            "0600",
		"log_timezone":             "UTC",
		"log_line_prefix":          logLinePrefix,
		"log_checkpoints":          "on",
		"log_lock_waits":           "on",
	}
}
