package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"time"

	"pgha/internal/base/neterr"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

// connectTimeout bounds dialing a member, because a dead host never responds.
const connectTimeout = 1500 * time.Millisecond

// Members is a client for the cluster's members that authenticates as this host's node. It uses only on-disk state, so it works
// while the daemon is down.
type Members struct {
	Self string
	All  []cluster.Member // including this node

	client *http.Client
}

// OpenMembers returns a client for the member list on disk. It needs root to read the node's key.
func OpenMembers(p config.Paths) (*Members, error) {
	state, cfg, err := config.LoadNode(p)
	if err != nil {
		return nil, err
	}
	members, err := config.CachedMembers(p)
	if err != nil {
		return nil, fmt.Errorf("read the member list: %w", err)
	}
	if !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Name == cfg.Name }) {
		members = append(members, cluster.Member{Name: cfg.Name, Role: cfg.Role, Addr: cfg.Address, Ports: cfg.Ports})
	}
	certs, err := pki.NewReloader(pki.Dir{Path: p.PKI()}, cfg.Role.Own(), slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, fmt.Errorf("load node certificate: %w", err)
	}
	isPeer := func(id pki.Identity) error { return IsPeer(state.ClusterID, id) }
	return NewMembers(cfg.Name, members, &http.Client{Transport: &http.Transport{
		DialTLSContext: certs.DialTLS(connectTimeout, isPeer), DisableKeepAlives: true, DisableCompression: true,
	}}), nil
}

// NewMembers returns a client for the given members. client must authenticate as self.
func NewMembers(self string, all []cluster.Member, client *http.Client) *Members {
	return &Members{Self: self, All: all, client: client}
}

// Names returns the member names, this node first.
func (m *Members) Names() []string {
	names := []string{m.Self}
	for _, x := range m.All {
		if x.Name != m.Self {
			names = append(names, x.Name)
		}
	}
	return names
}

// DataAddresses returns the addresses of the data nodes.
func (m *Members) DataAddresses() (addresses []string) {
	for _, member := range m.All {
		if member.Role == cluster.RoleData {
			addresses = append(addresses, member.Addr.String())
		}
	}
	return addresses
}

// Witness reports whether the named member is a witness.
func (m *Members) Witness(name string) bool {
	return slices.ContainsFunc(m.All, func(x cluster.Member) bool { return x.Name == name && x.Role == cluster.RoleWitness })
}

// Get requests path from the named member. The caller must close the body. An error returned by the member is a [cluster.Error].
func (m *Members) Get(ctx context.Context, name, path string) (io.ReadCloser, error) {
	i := slices.IndexFunc(m.All, func(x cluster.Member) bool { return x.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("the cluster has no node %q", name)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+m.All[i].APIAddr()+path, nil)
	if err != nil {
		return nil, fmt.Errorf("create request: %w", err)
	}
	resp, err := m.client.Do(req)
	if err != nil {
		if u := (*url.Error)(nil); errors.As(err, &u) {
			err = u.Err // omit the URL, which does not help the operator
		}
		return nil, neterr.Describe("pgha on "+name, err)
	}
	if resp.StatusCode < 300 {
		return resp.Body, nil
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		return nil, fmt.Errorf("read response: %w", err)
	}
	if refusal := decodeRefusal(data); refusal != nil {
		return nil, refusal
	}
	if resp.StatusCode == http.StatusNotFound {
		return nil, errors.New("the node's pgha is too old for this request: upgrade it")
	}
	return nil, fmt.Errorf("the node answered %s", resp.Status)
}

// IsPeer accepts the node certificates of a cluster, and no others.
func IsPeer(clusterID string, id pki.Identity) error {
	if id.ClusterID != clusterID {
		return fmt.Errorf("the certificate belongs to cluster %s, but this is cluster %s", id.ClusterID, clusterID)
	}
	if !id.Role.IsNode() {
		return fmt.Errorf("the certificate has the role %s and is not a node certificate", id.Role)
	}
	return nil
}
