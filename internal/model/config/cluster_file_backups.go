package config

import (
	"errors"
	"fmt"
	"strings"

	"pgha/internal/pg/pgbackrest"
)

// PlannedBackups is the backup repository of a [ClusterFile]. The zero value leaves the backups as they are.
type PlannedBackups struct {
	Repository string
	// Identity selects the VM's managed identity, and ClientID one of several.
	Identity bool
	ClientID string
}

// backupsDocument is the YAML of PlannedBackups.
type backupsDocument struct {
	Repository text `yaml:"repository"`
	Identity   text `yaml:"identity"`
	ClientID   text `yaml:"client_id"`
}

// toPlannedBackups validates the section. The file holds no secret, so it cannot name a repository that needs an access key.
func (d *backupsDocument) toPlannedBackups() (PlannedBackups, error) {
	if d == nil {
		return PlannedBackups{}, nil
	}
	store, err := pgbackrest.ParseStore(string(d.Repository))
	if err != nil {
		return PlannedBackups{}, fmt.Errorf("backups.repository: %w", err)
	}
	identity := normalizeSwitch(string(d.Identity))
	b := PlannedBackups{Repository: store.String(), Identity: identity == "on", ClientID: strings.ToLower(string(d.ClientID))}
	switch {
	case !b.Identity && identity != "off" && identity != "":
		return b, errors.New("backups.identity must be true or false: a client ID belongs in backups.client_id")
	case b.Identity && store.Kind != pgbackrest.Azure:
		return b, errors.New("backups.identity works only with azure://ACCOUNT/CONTAINER: remove it, or change the repository")
	case !b.Identity && b.ClientID != "":
		return b, errors.New("backups.client_id selects a managed identity: add identity: true")
	case !b.Identity && store.Kind != pgbackrest.Directory:
		return b, errors.New("backups.repository needs an access key, which this file cannot hold: " +
			"add identity: true on Azure, or remove the section and run pgha backup on")
	case pgbackrest.CheckIdentity(store.Kind, b.Identity, b.ClientID, false) != nil: // its message names a flag
		return b, errors.New("backups.client_id is not a UUID: copy the client ID of the managed identity")
	}
	return b, nil
}
