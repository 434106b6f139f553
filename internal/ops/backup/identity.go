package backup

import (
	"context"
	"strings"
	"time"

	"pgha/internal/base/azure"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// IdentitySupportTask succeeds on a node whose version of pgha supports managed identities.
var IdentitySupportTask = node.Task[node.None, node.None]{Name: "supports-managed-identity", RunsOnWitness: true, Urgent: true}

const sasRequestTimeout = 20 * time.Second

// sasScope is the repository and the managed identity for which a SAS is issued.
type sasScope struct {
	Store string         `json:"store"`
	Key   pgbackrest.Key `json:"key"`
}

func (s storedSettings) sasScope() sasScope { return sasScope{s.Settings.Store, s.Secrets.Key} }

// request obtains a new SAS from Azure. configDir is pgha's configuration directory.
func (s sasScope) request(ctx context.Context, configDir string) (azure.SAS, error) {
	store, err := pgbackrest.ParseStore(s.Store)
	if err != nil {
		return azure.SAS{}, err
	}
	metadata, err := azure.FindMetadata(configDir)
	if err != nil {
		return azure.SAS{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, sasRequestTimeout)
	defer cancel()
	return metadata.NewSAS(ctx, s.Key.ClientID(), store.Container())
}

// WithSAS returns a copy of k for [RecoveryKey.OpenRepository], in which a new SAS replaces a managed identity. The copy must not
// be stored.
func (k RecoveryKey) WithSAS(ctx context.Context, configDir string) (RecoveryKey, error) {
	if !k.Secrets.Key.IsIdentity() {
		return k, nil
	}
	sas, err := sasScope{k.Store, k.Secrets.Key}.request(ctx, configDir)
	if err != nil {
		return k, cluster.Errorf(cluster.CodeConflict, "%s\nWithout a managed identity, pass an access key with --key-file FILE", err)
	}
	k.Secrets.Key = pgbackrest.Key{Secret: sas.Token}
	return k, nil
}

// checkIdentitySupport refuses a managed identity unless all members support it. An older primary could not archive WAL.
func checkIdentitySupport(ctx context.Context, n *node.Node, before, next storedSettings) error {
	if !next.Secrets.Key.IsIdentity() {
		return nil
	}
	results := IdentitySupportTask.RunOnAll(ctx, n, node.None{})
	for _, m := range n.World().Members {
		if err := decideIdentitySupport(m, results[m.Name].Err, before.Secrets.Key.IsIdentity()); err != nil {
			return err
		}
	}
	return nil
}

// decideIdentitySupport judges m's result of [IdentitySupportTask]. inUse says that the cluster already uses an identity.
func decideIdentitySupport(m cluster.Member, result error, inUse bool) error {
	switch {
	case result == nil:
	case strings.Contains(result.Error(), "does not know the task"):
		return cluster.Errorf(cluster.CodeConflict, "%s runs an older pgha that cannot use a managed identity: run pgha upgrade first", m.Name)
	case !inUse && m.Role == cluster.RoleData:
		return cluster.Errorf(cluster.CodeConflict, "%s does not answer, so its managed identity cannot be tested: "+
			"start or remove that node, then repeat", m.Name)
	}
	return nil
}
