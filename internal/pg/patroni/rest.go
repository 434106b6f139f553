package patroni

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"pgha/internal/base/neterr"
)

// Errors that callers tell apart with errors.Is.
var (
	// ErrHung means that Patroni responds but its main loop is stalled.
	ErrHung = errors.New("patroni's main loop has not run for longer than its ttl")
	// ErrConflict means that a concurrent change came first; read again and retry.
	ErrConflict = errors.New("the configuration was changed concurrently")
)

// StatusError is an unexpected HTTP status from the REST API.
type StatusError struct {
	Code    int
	Message string // the response body
}

// Error implements error.
func (e *StatusError) Error() string {
	return fmt.Sprintf("patroni answered %d: %s", e.Code, e.Message)
}

// maxBody limits the size of a response body.
const maxBody = 4 << 20

// Client calls the REST API of one member. It is safe for concurrent use. Calls have no timeout other than their context's.
type Client struct {
	base, user string
	passwords  []string // tried in this order
	http       *http.Client
}

// NewClient returns a client for baseURL, such as https://10.0.0.1:8008. The API requires a client certificate for every call,
// and also the password for mutating calls. If pass is rejected, the former passwords are tried in order, because the member may
// not have loaded the current password yet.
func NewClient(baseURL string, tlsConfig *tls.Config, user, pass string, former ...string) *Client {
	return &Client{
		base: strings.TrimRight(baseURL, "/"), user: user, passwords: append([]string{pass}, former...),
		http: &http.Client{Transport: newTransport(tlsConfig)},
	}
}

// NodeStatus is the status that a member reports for itself.
type NodeStatus struct {
	State    string // "running", "starting", "stopped", "creating replica", ...
	Role     Role
	Timeline int
	// ServerVersion is PostgreSQL's, as 150004; 0 when it does not run.
	ServerVersion    int
	PostmasterStart  string
	Location         uint64 // end of WAL on a primary, in bytes
	ReceivedLocation uint64 // on a standby
	ReplayedLocation uint64 // on a standby
	ReplayPaused     bool
	SyncStandby      bool
	PendingRestart   bool
	Paused           bool // failover by Patroni is off
	ClusterUnlocked  bool // no member holds the leader key
	DCSLastSeen      time.Time
	SystemID         string
	PatroniVersion   string
	Scope            string
	Tags             map[string]any
	Replication      []ReplicaStatus // on a primary
}

// ReplicaStatus is a connection of a standby, as its primary sees it.
type ReplicaStatus struct {
	User            string `json:"usename"`
	ApplicationName string `json:"application_name"` // the member's name
	ClientAddr      string `json:"client_addr"`
	State           string `json:"state"`      // "streaming" when it keeps up
	SyncState       string `json:"sync_state"` // "sync", "async", "quorum", "potential"
	SyncPriority    int    `json:"sync_priority"`
}

// Status returns the member's status, even if its PostgreSQL is not running.
func (c *Client) Status(ctx context.Context) (NodeStatus, error) {
	var raw struct {
		State           string          `json:"state"`
		Role            string          `json:"role"`
		Timeline        int             `json:"timeline"`
		ServerVersion   int             `json:"server_version"`
		PostmasterStart string          `json:"postmaster_start_time"`
		SyncStandby     bool            `json:"sync_standby"`
		PendingRestart  bool            `json:"pending_restart"`
		Pause           bool            `json:"pause"`
		Unlocked        bool            `json:"cluster_unlocked"`
		LastSeen        float64         `json:"dcs_last_seen"`
		SystemID        string          `json:"database_system_identifier"`
		Tags            map[string]any  `json:"tags"`
		Replication     []ReplicaStatus `json:"replication"`
		XLog            struct {
			Location uint64 `json:"location"`
			Received uint64 `json:"received_location"`
			Replayed uint64 `json:"replayed_location"`
			Paused   bool   `json:"paused"`
		} `json:"xlog"`
		Patroni struct {
			Version string `json:"version"`
			Scope   string `json:"scope"`
		} `json:"patroni"`
	}
	if err := c.doJSON(ctx, http.MethodGet, "/patroni", nil, &raw); err != nil {
		return NodeStatus{}, fmt.Errorf("read the status of %s: %w", c.base, err)
	}
	s := NodeStatus{
		State: raw.State, Role: NormalizeRole(raw.Role), Timeline: raw.Timeline,
		ServerVersion: raw.ServerVersion, PostmasterStart: raw.PostmasterStart,
		Location: raw.XLog.Location, ReceivedLocation: raw.XLog.Received,
		ReplayedLocation: raw.XLog.Replayed, ReplayPaused: raw.XLog.Paused,
		SyncStandby: raw.SyncStandby, PendingRestart: raw.PendingRestart, Paused: raw.Pause,
		ClusterUnlocked: raw.Unlocked, SystemID: raw.SystemID,
		PatroniVersion: raw.Patroni.Version, Scope: raw.Patroni.Scope,
		Tags: raw.Tags, Replication: raw.Replication,
	}
	if raw.LastSeen > 0 {
		s.DCSLastSeen = time.Unix(int64(raw.LastSeen), 0)
	}
	return s, nil
}

// State returns only NodeStatus.State. If PostgreSQL has just exited, State returns immediately, whereas Status waits to see
// whether it comes back.
func (c *Client) State(ctx context.Context) (string, error) {
	data, err := c.do(ctx, http.MethodGet, "/health", nil)
	var status *StatusError
	if errors.As(err, &status) && status.Code == http.StatusServiceUnavailable {
		data, err = []byte(status.Message), nil // a stopped server has the same body format
	}
	var raw struct {
		State string `json:"state"`
	}
	if err == nil {
		err = json.Unmarshal(data, &raw)
	}
	if err != nil {
		return "", fmt.Errorf("ask %s for the state of PostgreSQL: %w", c.base, err)
	}
	return raw.State, nil
}

// Liveness returns nil if Patroni's main loop is running, ErrHung (wrapped) if it is stalled, and another error if there is no response.
func (c *Client) Liveness(ctx context.Context) error {
	_, err := c.do(ctx, http.MethodGet, "/liveness", nil)
	var status *StatusError
	if errors.As(err, &status) && status.Code == http.StatusServiceUnavailable {
		err = ErrHung
	}
	if err != nil {
		return fmt.Errorf("check liveness of Patroni at %s: %w", c.base, err)
	}
	return nil
}

// Reload makes Patroni reload its configuration file and certificates in the next iteration of its main loop, which Wake can trigger.
func (c *Client) Reload(ctx context.Context) error {
	if _, err := c.do(ctx, http.MethodPost, "/reload", nil); err != nil {
		return fmt.Errorf("reload Patroni at %s: %w", c.base, err)
	}
	return nil
}

// Wake makes Patroni's main loop run now. Nothing is changed.
func (c *Client) Wake(ctx context.Context) error {
	// Any patch wakes the loop, and removing a key that is not there writes nothing.
	if err := c.PatchConfig(ctx, map[string]any{"pgha_wake": nil}); err != nil {
		return fmt.Errorf("wake Patroni: %w", err)
	}
	return nil
}

// CheckPassword verifies, without side effects, that the member accepts the password. A rejection is a *StatusError with code 401.
func (c *Client) CheckPassword(ctx context.Context) error {
	// Patroni rejects an empty patch only after checking the password.
	_, err := c.do(ctx, http.MethodPatch, "/config", map[string]any{})
	var status *StatusError
	if errors.As(err, &status) && status.Code == http.StatusBadRequest {
		return nil
	}
	if err == nil {
		err = errors.New("an empty patch was accepted")
	}
	return fmt.Errorf("check the password of Patroni at %s: %w", c.base, err)
}

// Restart restarts PostgreSQL on the member and waits for it. With pendingOnly
// it does nothing unless a changed setting needs a restart.
func (c *Client) Restart(ctx context.Context, pendingOnly bool) error {
	body := map[string]any{}
	if pendingOnly {
		body["restart_pending"] = true
	}
	if _, err := c.do(ctx, http.MethodPost, "/restart", body); err != nil {
		return fmt.Errorf("restart PostgreSQL at %s: %w", c.base, err)
	}
	return nil
}

// Switchover switches over from leader to candidate, or to the best candidate if that is empty, and waits for the outcome. Any
// member can serve the request.
func (c *Client) Switchover(ctx context.Context, leader, candidate string) error {
	body := map[string]any{"leader": leader}
	if candidate != "" {
		body["candidate"] = candidate
	}
	if _, err := c.do(ctx, http.MethodPost, "/switchover", body); err != nil {
		return fmt.Errorf("switch over from %s: %w", leader, err)
	}
	return nil
}

// PatchConfig merges patch into the cluster's dynamic configuration; a nil value removes its key. It fails with ErrConflict after
// a concurrent change.
func (c *Client) PatchConfig(ctx context.Context, patch map[string]any) error {
	_, err := c.do(ctx, http.MethodPatch, "/config", patch)
	var status *StatusError
	if errors.As(err, &status) && status.Code == http.StatusConflict {
		err = ErrConflict
	}
	if err != nil {
		return fmt.Errorf("change Patroni's dynamic configuration: %w", err)
	}
	return nil
}

// Reinitialize makes the member delete its data and clone the leader. It returns once that has started. force cancels the
// member's current action.
func (c *Client) Reinitialize(ctx context.Context, force bool) error {
	body := map[string]any{"force": force}
	if _, err := c.do(ctx, http.MethodPost, "/reinitialize", body); err != nil {
		return fmt.Errorf("reinitialize the member at %s: %w", c.base, err)
	}
	return nil
}

func (c *Client) doJSON(ctx context.Context, method, path string, body, out any) error {
	data, err := c.do(ctx, method, path, body)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("decode the response to %s %s: %w", method, path, err)
	}
	return nil
}

// do returns the body of a 2xx response and a *StatusError for any other.
func (c *Client) do(ctx context.Context, method, path string, body any) ([]byte, error) {
	var data []byte
	if body != nil {
		var err error
		if data, err = json.Marshal(body); err != nil {
			return nil, fmt.Errorf("encode the request: %w", err)
		}
	}
	if method == http.MethodGet {
		return c.doOnce(ctx, method, path, data, "")
	}
	var out []byte
	var err error
	for _, password := range c.passwords {
		var status *StatusError
		if out, err = c.doOnce(ctx, method, path, data, password); !errors.As(err, &status) || status.Code != http.StatusUnauthorized {
			break
		}
	}
	return out, err
}

// doOnce sends one request with one password.
func (c *Client) doOnce(ctx context.Context, method, path string, body []byte, password string) ([]byte, error) {
	var reader io.Reader
	if body != nil {
		reader = bytes.NewReader(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, reader)
	if err != nil {
		return nil, fmt.Errorf("create the request: %w", err)
	}
	if method != http.MethodGet {
		req.SetBasicAuth(c.user, password)
	}
	server := "Patroni at " + req.URL.Host
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, neterr.Describe(server, err)
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxBody))
	if err != nil {
		return nil, fmt.Errorf("read the response to %s %s: %w", method, path, neterr.Describe(server, err))
	}
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		message := strings.TrimSpace(string(data))
		if message == "" || strings.HasPrefix(message, "<") {
			message = http.StatusText(resp.StatusCode)
		}
		return nil, &StatusError{Code: resp.StatusCode, Message: message}
	}
	return data, nil
}
