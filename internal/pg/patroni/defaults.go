package patroni

import (
	"cmp"
	"path/filepath"
)

// timers of a profile, in seconds.
type timers struct {
	ttl, loopWait, retryTimeout int
	replication                 int // a replication peer is lost after this
}

// The gate finds and replaces a lost primary long before ttl has run out; ttl
// bounds what Patroni does by itself, and is long because a short one only adds
// needless demotions. retry_timeout is how long etcd may be away before a healthy
// primary is demoted: a restart of pgha, and with it of the embedded etcd, must
// stay well below it. loop_wait + 2*retry_timeout must not exceed ttl.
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

// tls12Ciphers are OpenSSL's names of what TLS 1.2 may use: forward secrecy and
// authenticated encryption. TLS 1.3 has nothing else.
const tls12Ciphers = "ECDHE+AESGCM:ECDHE+CHACHA20"

// profileParameters are those of defaultParameters that move with the profile.
var profileParameters = []string{
	"wal_sender_timeout", "wal_receiver_timeout", "tcp_keepalives_idle",
}

// defaultParameters are what pgha sets on every node alike.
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
		// A query of some minutes on a replica, such as pg_dump's, is not cancelled when the
		// primary removes rows that it still needs. For a replica that is away, pgha takes
		// that back.
		"hot_standby_feedback": "on",
		// An old primary that comes back finds its slot a moment later.
		"wal_retrieve_retry_interval": "500ms",

		// A client or HAProxy that vanished must not hold locks for long.
		"tcp_keepalives_idle":     seconds(t.replication),
		"tcp_keepalives_interval": "2s",
		"tcp_keepalives_count":    "2",
		// Who is gone in the middle of a long statement is not noticed else.
		"client_connection_check_interval": "10s",
		// Any other would also end a client that lives and reads slowly. Those that are
		// gone while something is on its way to them are found by pgha.
		"tcp_user_timeout": "0",

		"superuser_reserved_connections": "5",
		"random_page_cost":               "1.1",

		"logging_collector": "on",
		"log_directory":     filepath.Join(c.LogDir, "postgres"),
		// One file a weekday, overwritten a week later.
		"log_filename":             "postgresql-%a.log",
		"log_rotation_age":         "1d",
		"log_rotation_size":        "0",
		"log_truncate_on_rotation": "on",
		"log_file_mode":            "0600",
		"log_timezone":             "UTC",
		"log_line_prefix":          "%m [%p] %q%u@%d/%a %h ",
		"log_checkpoints":          "on",
		"log_lock_waits":           "on",
	}
}
