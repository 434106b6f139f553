package embedded

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

// peerTimeout bounds one request to a peer.
const peerTimeout = 3 * time.Second

// maxMembersBody bounds the response. Nine members take a few kilobytes.
const maxMembersBody = 1 << 20

// initialPeers returns InitialCluster without this member.
func (c Config) initialPeers() map[string]string {
	peers := maps.Clone(c.InitialCluster)
	maps.DeleteFunc(peers, func(_, u string) bool { return u == c.PeerURL })
	return peers
}

// joinCluster fetches the membership from cfg.InitialCluster and returns it as an initial cluster. It fails if this member has
// run before: etcd would start it with an empty log and panic on the first message that refers to an entry it once acknowledged.
func joinCluster(ctx context.Context, cfg Config) (map[string]string, error) {
	client, err := cfg.peerClient()
	if err != nil {
		return nil, err
	}
	defer client.CloseIdleConnections()

	var failures []string
	answered := false
	for name, u := range cfg.initialPeers() {
		members, err := fetchMembers(ctx, client, u)
		if errors.Is(err, ErrOtherCluster) {
			return nil, err
		}
		if err != nil {
			failures = append(failures, fmt.Sprintf("%s at %s: %v", name, u, err))
			continue
		}
		answered = true
		i := slices.IndexFunc(members, func(m *membership.Member) bool { return slices.Contains(m.PeerURLs, cfg.PeerURL) })
		if i < 0 {
			continue // that peer may lag behind: ask the others
		}
		if self := members[i]; !self.IsLearner || self.Name != "" {
			return nil, fmt.Errorf("%w: the cluster lists %s (%s) as a member that has run before, but %s is empty; %s",
				ErrNeedsRejoin, cfg.PeerURL, self.ID, cfg.DataDir, adviceRejoin)
		}
		return initialCluster(cfg, members), nil
	}
	switch {
	case answered:
		return nil, fmt.Errorf("%w: the cluster does not list %s; join it with a token first", ErrNotMember, cfg.PeerURL)
	case len(failures) == 0:
		return nil, fmt.Errorf("%w: a member without data needs a list of peers (initial cluster)", ErrConfig)
	default:
		return nil, fmt.Errorf("%w: %s; check that the members are running and that their peer port is open to this node",
			ErrNoPeer, strings.Join(failures, ", "))
	}
}

// initialCluster converts the cluster's member list, which etcd checks against the list that it fetches itself. Names serve only
// as keys; members that never ran have none.
func initialCluster(cfg Config, members []*membership.Member) map[string]string {
	out := make(map[string]string, len(members))
	for _, m := range members {
		switch {
		case len(m.PeerURLs) == 0:
		case slices.Contains(m.PeerURLs, cfg.PeerURL):
			out[cfg.Name] = cfg.PeerURL
		default:
			out["member-"+m.ID.String()] = m.PeerURLs[0]
		}
	}
	return out
}

func fetchMembers(ctx context.Context, client *http.Client, peerURL string) (members []*membership.Member, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, peerURL+"/members", nil)
	if err != nil {
		return nil, fmt.Errorf("build request: %w", err)
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, tlsError(peerURL, err)
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxMembersBody))
	if err != nil {
		return nil, tlsError(peerURL, err)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("got %s", resp.Status)
	}
	if err := json.Unmarshal(body, &members); err != nil {
		return nil, fmt.Errorf("decode members: %w", err)
	}
	return members, nil
}

// tlsError distinguishes another cluster's certificates from an unreachable peer.
func tlsError(peerURL string, err error) error {
	var unknown x509.UnknownAuthorityError
	if errors.As(err, &unknown) || strings.Contains(err.Error(), "unknown certificate authority") {
		return fmt.Errorf("%w: certificates of %s and of this node come from different CAs: %w", ErrOtherCluster, peerURL, err)
	}
	return err
}
