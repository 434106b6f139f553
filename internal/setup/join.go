package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
)

// JoinOptions are the flags of pgha join.
type JoinOptions struct {
	NodeOptions
	Role cluster.NodeRole
	Wait time.Duration // how long to retry while the cluster is unreachable

	started time.Time // Wait counts from this time
}

// Join makes this host a node of the cluster that issued the token.
func (s *Setup) Join(ctx context.Context, o JoinOptions, tok cluster.Token) error {
	if err := s.Lock(ctx); err != nil {
		return err
	}
	if tok.Role != o.Role {
		return fmt.Errorf("this token is for a %s node: %s", tok.Role, map[cluster.NodeRole]string{
			cluster.RoleWitness: "run pgha join --witness TOKEN", cluster.RoleData: "run pgha join TOKEN, without --witness"}[tok.Role])
	}
	matches := func(st config.State) bool { return st.Role == o.Role && st.ClusterID == tok.ClusterID }
	if state, err := config.LoadState(s.Paths); err == nil && matches(state) && s.replacesLocalNode(ctx, state, o, tok) {
		return remedy.With(fmt.Errorf("this token is for a new node, but this host still has the files of the old node %s. "+
			"Move them aside, then repeat the join", state.Node), config.RejoinCommand)
	}
	if done, err := s.repeatIfNode(ctx, o.Name, matches); done {
		return err
	}
	o.started = time.Now()
	return s.joinCluster(ctx, o, tok, s.report)
}

// replacementCheckTimeout limits the wait for the cluster. Without an answer, a join on a node counts as a repeat.
const replacementCheckTimeout = 10 * time.Second

// replacesLocalNode reports whether the cluster would admit a new node under the name of this host's node. It does so only for a token
// of pgha member replace, or after the node's removal. Automation may repeat a join with an ordinary new token.
func (s *Setup) replacesLocalNode(ctx context.Context, state config.State, o JoinOptions, tok cluster.Token) bool {
	if state.Phase != config.PhaseReady || state.TokenID == tok.ID || time.Now().After(tok.Expires) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, replacementCheckTimeout)
	defer cancel()
	o.Name, o.Address, o.Wait = state.Node, cmp.Or(o.Address, sourceAddress(tok.Addrs)), 0
	cfg, err := s.nodeConfig(o.NodeOptions, o.Role)
	if err != nil {
		return false
	}
	return s.sys.checkJoin(ctx, tok, install.NewJoiner(s.Paths, cfg, tok, nil).PreflightRequest, s.retryOptions(o)) == nil
}

// JoinWithSecret asks the servers for the token that belongs to a shared secret, and joins their cluster.
func (s *Setup) JoinWithSecret(ctx context.Context, o JoinOptions, secretFile string, servers []string) error {
	if err := s.Lock(ctx); err != nil {
		return err
	}
	addrs, err := serverAddrs(servers)
	if err != nil {
		return err
	}
	secret, err := s.readSecret(secretFile)
	if err != nil {
		return err
	}
	matches := func(st config.State) bool { return st.Role == o.Role && st.TokenID == secret.ID }
	if done, err := s.repeatIfNode(ctx, o.Name, matches); done {
		return err
	}
	if err := s.sys.checkSystem(ctx, o.Role); err != nil {
		return err
	}
	if _, err := install.CheckFresh(s.Paths, false); err != nil { // before waiting for the cluster
		return err
	}
	if err := s.sys.checkNoUserData(ctx, o.Role, ""); err != nil {
		return err
	}
	o.started = time.Now()
	s.Progress("contacting %s", strings.Join(addrs, ", "))
	tok, err := secret.FindToken(ctx, o.Role, addrs, s.retryOptions(o))
	if err != nil {
		return err
	}
	return s.joinCluster(ctx, o, tok, s.report)
}

// joinCluster prepares the host, redeems the token, and starts the node.
func (s *Setup) joinCluster(ctx context.Context, o JoinOptions, tok cluster.Token, report reportFunc) error {
	interrupted, err := install.CheckFresh(s.Paths, false)
	if err != nil {
		return err
	}
	if err := s.sys.checkSystem(ctx, o.Role); err != nil {
		return err
	}
	if now := time.Now(); now.After(tok.Expires) {
		return fmt.Errorf("this token expired at %s: create a new one with pgha token create", tok.Expires.Local().Format(time.DateTime))
	}
	if interrupted != nil && interrupted.ClusterID != tok.ClusterID {
		return fmt.Errorf("an unfinished join of this host is to cluster %s, but this token is for cluster %s: "+
			"clean up with pgha reset first",
			interrupted.ClusterID, tok.ClusterID)
	}
	if o.Address == "" {
		o.Address = sourceAddress(tok.Addrs)
	}
	cfg, err := s.nodeConfig(o.NodeOptions, o.Role)
	if err != nil {
		return err
	}
	if err := s.sys.checkNoUserData(ctx, o.Role, ""); err != nil { // before waiting for the cluster
		return err
	}
	s.Progress("contacting %s", strings.Join(tok.Addrs, ", "))
	sans, err := o.certificateNames()
	if err != nil {
		return err
	}
	j := install.NewJoiner(s.Paths, cfg, tok, sans)
	retry := s.retryOptions(o)
	// The cluster validates the request before any package is installed.
	if err := s.sys.checkJoin(ctx, tok, j.PreflightRequest, retry); err != nil {
		return err
	}
	src := dataSource{major: j.PGMajor(), resume: interrupted != nil, extensions: j.ExtensionPackages, repositoryUID: j.RepositoryUID}
	if err := s.prepareHost(ctx, &cfg, src); err != nil {
		return err
	}
	j.SetConfig(cfg)
	s.Progress("joining")
	resp, err := s.sys.join(ctx, tok, func(cluster.Hello) (cluster.JoinRequest, error) { return j.Request() }, retry)
	if err != nil {
		var refused *cluster.Error
		// Keep the keys of an interrupted attempt: the cluster may have accepted them, and only the response was lost.
		if interrupted == nil && errors.As(err, &refused) && !refused.Repeatable() {
			return errors.Join(err, j.Undo(), s.restoreServices(ctx))
		}
		return fmt.Errorf("%w\nNothing is lost: run the same command again", err)
	}
	if _, err := j.Finish(resp); err != nil {
		return fmt.Errorf("%w\nNothing is lost: run the same command again", err)
	}
	s.Progress("the cluster has accepted this node")
	return s.startNode(ctx, func(ctx context.Context) (api.Status, error) { return s.waitJoined(ctx, o.Role) }, report)
}

// retryOptions limits retries to the remainder of o.Wait, and connects from the node's address.
func (s *Setup) retryOptions(o JoinOptions) cluster.JoinOptions {
	retry := cluster.JoinOptions{RetryTimeout: o.Wait, WaitForCluster: o.Wait > 0, Progress: func(step string) { s.Progress("%s", step) }}
	own, _ := netip.ParseAddr(o.Address) // nodeConfig reports an invalid one
	retry.Dial = host.DialPreferring(own)
	if retry.WaitForCluster {
		retry.RetryTimeout = max(o.Wait-time.Since(o.started), time.Second) // 0 would select the default
	}
	return retry
}

// sourceAddress returns the local address of the first route to one of the servers, or "" if there is none.
func sourceAddress(servers []string) string {
	for _, server := range servers {
		if local, err := host.SourceAddress(server); err == nil {
			return local.String()
		}
	}
	return ""
}

// serverAddrs converts the values of --server to host:port.
func serverAddrs(servers []string) ([]string, error) {
	port := strconv.Itoa(int(cluster.DefaultPorts().API))
	var out []string
	for _, s := range servers {
		s = strings.TrimSuffix(strings.TrimSpace(s), ".")
		host, p, err := net.SplitHostPort(s)
		if err != nil { // no port, or a bare IPv6 address
			host, p = strings.Trim(s, "[]"), port
		}
		if n, err := strconv.ParseUint(p, 10, 16); host == "" || strings.ContainsAny(host, "/ @") || err != nil || n == 0 {
			return nil, fmt.Errorf("--server %q is not an address: write 10.0.0.11, or with another port 10.0.0.11:%s", s, port)
		}
		out = append(out, net.JoinHostPort(host, p))
	}
	if len(out) == 0 {
		return nil, errors.New("--secret-file needs the data nodes' addresses: --server 10.0.0.11,10.0.0.12")
	}
	return out, nil
}
