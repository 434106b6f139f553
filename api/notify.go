package api

import (
	"context"
	"net/http"
	"time"
)

// Routes of the notification targets, and of the health probe that HAProxy serves as /healthy.
const (
	PathNotify  = "/v1/notify"
	PathHealthy = "/v1/healthy"
)

// Kinds of [NotifyTarget].
const (
	NotifyTeams   = "teams"
	NotifySlack   = "slack"
	NotifyNtfy    = "ntfy"
	NotifyWebhook = "webhook"
	NotifyMail    = "mail"
	NotifyPing    = "ping"
)

// NotifyTarget is a receiver of notifications. All fields but Name and Kind are secret.
type NotifyTarget struct {
	Name   string      `json:"name"`
	Kind   string      `json:"kind"`
	URL    string      `json:"url,omitempty"`
	Proxy  string      `json:"proxy,omitempty"`
	Header string      `json:"header,omitempty"` // one HTTP header, as "Name: value"
	CA     string      `json:"ca,omitempty"`     // PEM; trusted in addition to the system's CAs
	Mail   *MailTarget `json:"mail,omitempty"`
}

// MailTarget holds the settings of an e-mail target.
type MailTarget struct {
	Server   string   `json:"server"`        // host:port
	TLS      string   `json:"tls,omitempty"` // starttls, implicit or none; the default depends on the port
	From     string   `json:"from"`
	To       []string `json:"to"`
	User     string   `json:"user,omitempty"`
	Password string   `json:"password,omitempty"`
}

// NotifyAddRequest adds a target if it accepts a test message.
type NotifyAddRequest struct {
	Target NotifyTarget `json:"target"`
	NoTest bool         `json:"no_test,omitempty"`
}

// NotifyName selects a target. A test without a name uses all targets.
type NotifyName struct {
	Name string `json:"name,omitempty"`
}

// NotifyDelivery is the state of one node's deliveries to one target.
type NotifyDelivery struct {
	Name      string    `json:"name"`
	Kind      string    `json:"kind"`
	Node      string    `json:"node"`
	Delivered time.Time `json:"delivered,omitzero"` // the last success
	Queued    int       `json:"queued"`
	Error     string    `json:"error,omitempty"` // of the last attempt
	// Doubt is set after a test that the receiver has accepted, but that may still not reach its readers.
	Doubt string `json:"doubt,omitempty"`
}

// NotifyState is a data node's view of the targets.
type NotifyState struct {
	Targets []NotifyDelivery `json:"targets"`
	Error   string           `json:"error,omitempty"` // the targets cannot be read or saved
}

// Notification is one message, and the body of a webhook request.
type Notification struct {
	ID         string            `json:"id"`   // the same in each retry
	Kind       string            `json:"kind"` // failover, emergency, problem, resolved, reminder, summary or test
	Cluster    string            `json:"cluster"`
	Node       string            `json:"node"` // the sender
	At         time.Time         `json:"at"`
	Severity   Severity          `json:"severity"`
	Title      string            `json:"title"`
	Text       string            `json:"text"`
	Conditions Conditions        `json:"conditions,omitempty"`
	Failover   *NotifiedFailover `json:"failover,omitempty"`
}

// NotifiedFailover describes the failover of a [Notification].
type NotifiedFailover struct {
	From     string  `json:"from"`
	To       string  `json:"to"`
	Seconds  float64 `json:"seconds"`
	Lossless bool    `json:"lossless"` // false if acknowledged commits may have been lost
	Drill    bool    `json:"drill"`
}

// NotifyTargets returns the state of each target on each data node.
func (l *Local) NotifyTargets(ctx context.Context) (out []NotifyDelivery, err error) {
	err = l.Call(ctx, http.MethodGet, PathNotify, nil, &out)
	return out, err
}
