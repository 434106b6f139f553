package setup

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"pgha/api"
	"pgha/internal/base/textfile"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// joinSecret is a shared secret that admits nodes of one role to a new cluster.
type joinSecret struct {
	secret cluster.SharedSecret
	spec   cluster.TokenSpec
}

var errSameSecret = cluster.Errorf(cluster.CodeTokenMalformed,
	"data nodes and witness have the same secret: give the witness another one (pgha token generate), "+
		"so that it cannot obtain the data nodes' keys")

// readSecret reads a shared secret from a file.
func (s *Setup) readSecret(path string) (cluster.SharedSecret, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return cluster.SharedSecret{}, fmt.Errorf("read secret: %w", err)
	}
	state, _ := config.LoadState(s.Paths) // install.CheckFresh reports a damaged state
	secret, err := parseSecret(text, state)
	if err != nil {
		return secret, fmt.Errorf("%s: %w", path, err)
	}
	return secret, nil
}

// parseSecret accepts the secret of an existing node or an unfinished join as earlier versions did. Automation repeats init and join
// after an upgrade, and with --no-service these commands start the node.
func parseSecret(text string, s config.State) (cluster.SharedSecret, error) {
	if s.Phase == config.PhaseReady || s.Phase == config.PhasePreparing && !s.IsBootstrapNode {
		return cluster.ParseUsedSharedSecret(text)
	}
	return cluster.ParseSharedSecret(text)
}

// readJoinSecrets reads the secret files given to init.
func (s *Setup) readJoinSecrets(o InitOptions) ([]joinSecret, error) {
	ttl := o.SecretTTL
	if ttl < cluster.MinTokenTTL || ttl > cluster.MaxTokenTTL {
		return nil, fmt.Errorf("--secret-ttl: a secret lets hosts join for %s to %s, not %s", cluster.MinTokenTTL, cluster.MaxTokenTTL, ttl)
	}
	var out []joinSecret
	for _, file := range []struct {
		path string
		role cluster.NodeRole
	}{{o.SecretFile, cluster.RoleData}, {o.WitnessSecretFile, cluster.RoleWitness}} {
		if file.path == "" {
			continue
		}
		secret, err := s.readSecret(file.path)
		if err != nil {
			return nil, err
		}
		out = append(out, joinSecret{secret, cluster.TokenSpec{Role: file.role, TTL: ttl}})
	}
	if len(out) == 2 && out[0].secret.ID == out[1].secret.ID {
		return nil, errSameSecret
	}
	return out, nil
}

// recordBootstrap returns a function that adds the secrets' tokens and the backup choice to the first node's state. The daemon
// applies both when it bootstraps the cluster.
func recordBootstrap(paths config.Paths, secrets []joinSecret, backups bool) func(*config.State) error {
	return func(s *config.State) error {
		s.Backups = backups
		if len(secrets) == 0 {
			return nil
		}
		key, err := cluster.LoadSealingKey(paths.SealingKey())
		if err != nil {
			return err
		}
		for _, o := range secrets {
			t, err := o.secret.Token(key, s.ClusterID, o.spec, time.Now())
			if err != nil {
				return err
			}
			s.SharedTokens = append(s.SharedTokens, t)
		}
		return nil
	}
}

// invitation is the command with which a node of one role joins a new cluster.
type invitation struct {
	command string
	token   *api.TokenAnswer // nil if the role has a shared secret
	expires time.Time
}

// invite returns the invitation for a role. It creates a token if the role has no shared secret.
func (s *Setup) invite(ctx context.Context, secrets []joinSecret, role cluster.NodeRole) (invitation, error) {
	join := "pgha join "
	if role == cluster.RoleWitness {
		join += "--witness "
	}
	for _, o := range secrets {
		if o.spec.Role != role {
			continue
		}
		cfg, err := config.Load(s.Paths.Config())
		if err != nil {
			return invitation{}, err
		}
		server := cfg.Address.String()
		if cfg.Ports.API != cluster.DefaultPorts().API {
			server = netip.AddrPortFrom(cfg.Address, cfg.Ports.API).String()
		}
		return invitation{command: join + "--secret-file FILE --server " + server, expires: time.Now().Add(o.spec.TTL)}, nil
	}
	t, err := api.NewLocal(s.Paths).CreateToken(ctx, api.TokenRequest{Role: role})
	if err != nil {
		return invitation{}, fmt.Errorf("create join token: %w", err)
	}
	return invitation{join + t.Token, &t, t.Expires}, nil
}
