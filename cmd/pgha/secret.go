package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/textfile"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
)

// generateSecret prints a secret for --secret-file.
func generateSecret(c *cli.Context) error {
	if err := noArgs(c); err != nil {
		return err
	}
	text, err := cluster.NewSharedText()
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return printJSON(os.Stdout, map[string]string{"secret": text})
	}
	fmt.Println(text)
	return nil
}

// initSecretFlags are those by which a new cluster takes in hosts that have a secret already.
func initSecretFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "secret-file", Usage: "let a data node join that has the secret in `FILE` too (pgha token generate)"},
		&cli.StringFlag{Name: "witness-secret-file", Usage: "let a witness join that has the secret in `FILE` too; it must be another one"},
		&cli.DurationFlag{Name: "secret-ttl", Usage: "how long these secrets let hosts join, as 30m or 24h", Value: cluster.DefaultTokenTTL},
	}
}

// readShared reads a shared secret as somebody has saved it.
func readShared(path string) (cluster.SharedSecret, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return cluster.SharedSecret{}, fmt.Errorf("read secret: %w", err)
	}
	state, _ := config.LoadState(config.DefaultPaths()) // install.CheckFresh reports a damaged state
	s, err := parseShared(text, state)
	if err != nil {
		return s, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

// parseShared accepts the secret of an existing node or an unfinished join as earlier versions did. Automation repeats init and join
// after an upgrade, and with --no-service these commands start the node.
func parseShared(text string, s config.State) (cluster.SharedSecret, error) {
	if s.Phase == config.PhaseReady || s.Phase == config.PhasePreparing && !s.Founder {
		return cluster.ParseUsedSharedSecret(text)
	}
	return cluster.ParseSharedSecret(text)
}

// offer is a secret by which nodes of a new cluster may join.
type offer struct {
	secret cluster.SharedSecret
	spec   cluster.TokenSpec
}

// errSameSecret refuses one secret for both roles.
var errSameSecret = cluster.Refusal(cluster.CodeTokenMalformed, "data nodes and witness have the same secret: give the witness another one (pgha token generate), for it must not learn what data nodes know")

// offersOf reads the secrets that init was given.
func offersOf(c *cli.Context) ([]offer, error) {
	ttl := c.Duration("secret-ttl")
	if ttl < cluster.MinTokenTTL || ttl > cluster.MaxTokenTTL {
		return nil, fmt.Errorf("--secret-ttl: a secret lets hosts join for %s to %s, not %s", cluster.MinTokenTTL, cluster.MaxTokenTTL, ttl)
	}
	var out []offer
	for _, of := range []struct {
		flag string
		role cluster.NodeRole
	}{{"secret-file", cluster.RoleData}, {"witness-secret-file", cluster.RoleWitness}} {
		if c.String(of.flag) == "" {
			continue
		}
		s, err := readShared(c.String(of.flag))
		if err != nil {
			return nil, err
		}
		out = append(out, offer{s, cluster.TokenSpec{Role: of.role, TTL: ttl}})
	}
	if len(out) == 2 && out[0].secret.ID == out[1].secret.ID {
		return nil, errSameSecret
	}
	return out, nil
}

// noteWishes has the first node make the tokens of the secrets, and begin with backups.
func noteWishes(paths config.Paths, offers []offer, backups bool) func(*config.State) error {
	return func(s *config.State) error {
		s.Backups = backups
		if len(offers) == 0 {
			return nil
		}
		key, err := cluster.LoadSealingKey(paths.SealingKey())
		if err != nil {
			return err
		}
		for _, o := range offers {
			t, err := o.secret.Token(key, s.ClusterID, o.spec, time.Now())
			if err != nil {
				return err
			}
			s.Offers = append(s.Offers, t)
		}
		return nil
	}
}

// invitation is how a node of one role joins a new cluster.
type invitation struct {
	command string
	token   *api.TokenAnswer // nil where it has a secret already
	expires time.Time
}

// invite makes a token for a role that has no secret.
func invite(ctx context.Context, paths config.Paths, offers []offer, role cluster.NodeRole) (invitation, error) {
	join := "pgha join "
	if role == cluster.RoleWitness {
		join += "--witness "
	}
	for _, o := range offers {
		if o.spec.Role != role {
			continue
		}
		cfg, err := config.Load(paths.Config())
		if err != nil {
			return invitation{}, err
		}
		server := cfg.Address.String()
		if cfg.Ports.API != cluster.DefaultPorts().API {
			server = netip.AddrPortFrom(cfg.Address, cfg.Ports.API).String()
		}
		return invitation{command: join + "--secret-file FILE --server " + server, expires: time.Now().Add(o.spec.TTL)}, nil
	}
	t, err := api.NewLocal(paths).CreateToken(ctx, api.TokenRequest{Role: role})
	if err != nil {
		return invitation{}, fmt.Errorf("create join token: %w", err)
	}
	return invitation{join + t.Token, &t, t.Expires}, nil
}

// serverAddrs makes host:port of what people write for the nodes to ask.
func serverAddrs(servers []string) ([]string, error) {
	port := strconv.Itoa(int(cluster.DefaultPorts().API))
	var out []string
	for _, s := range servers {
		s = strings.TrimSuffix(strings.TrimSpace(s), ".")
		host, p, err := net.SplitHostPort(s)
		if err != nil { // an address alone, of IPv6 too
			host, p = strings.Trim(s, "[]"), port
		}
		if n, err := strconv.ParseUint(p, 10, 16); host == "" || strings.ContainsAny(host, "/ @") || err != nil || n == 0 {
			return nil, fmt.Errorf("--server %q is no address: write 10.0.0.11, or with another port 10.0.0.11:%s", s, port)
		}
		out = append(out, net.JoinHostPort(host, p))
	}
	if len(out) == 0 {
		return nil, errors.New("--secret-file needs the data nodes to ask: --server 10.0.0.11,10.0.0.12")
	}
	return out, nil
}

// joinBySecret finds out by a secret which cluster it is for, and joins that.
func joinBySecret(c *cli.Context, j joining) error {
	if c.Args().Present() || c.IsSet("token-file") {
		return errors.New("give a token or --secret-file, not both")
	}
	if !c.IsSet("secret-file") {
		return errors.New("--server goes with --secret-file: a token holds the addresses")
	}
	addrs, err := serverAddrs(c.StringSlice("server"))
	if err != nil {
		return err
	}
	secret, err := readShared(c.String("secret-file"))
	if err != nil {
		return err
	}
	paths := config.DefaultPaths()
	if done, err := finishAgain(c, paths, func(s config.State) bool { return s.Role == j.role && s.TokenID == secret.ID }); done {
		return err
	}
	if _, err := install.CheckFresh(paths, false); err != nil { // before it is waited for
		return err
	}
	if err := install.CheckNoUserData(c.Context, j.role, ""); err != nil {
		return err
	}
	p := newProgress()
	p.say("asking %s", strings.Join(addrs, ", "))
	tok, err := secret.FindToken(c.Context, j.role, addrs, patience(c, p))
	if err != nil {
		return err
	}
	return j.join(c, p, tok)
}
