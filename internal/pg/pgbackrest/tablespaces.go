package pgbackrest

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// Tablespace is a tablespace in a backup.
type Tablespace struct {
	OID      string
	Location string // at the time of the backup
}

// Tablespaces lists the tablespaces of a backup.
func (r Runner) Tablespaces(ctx context.Context, repo int, label string) ([]Tablespace, error) {
	out, err := r.output(ctx, shortTimeout, "info", repoFlag(repo), "--set="+label, "--output=json")
	if err != nil {
		return nil, err
	}
	return parseTablespaces(out)
}

func parseTablespaces(data []byte) (out []Tablespace, err error) {
	var stanzas []struct {
		Backup []struct {
			Tablespace []struct {
				Destination string
				OID         uint32
			}
		}
	}
	if err := json.Unmarshal(data, &stanzas); err != nil {
		return nil, fmt.Errorf("read pgBackRest's list of tablespaces: %w", err)
	}
	for _, s := range stanzas {
		for _, b := range s.Backup {
			for _, ts := range b.Tablespace {
				out = append(out, Tablespace{strconv.FormatUint(uint64(ts.OID), 10), ts.Destination})
			}
		}
	}
	return out, nil
}

// relocationArgs returns the restore options that move tablespaces and pg_wal.
func relocationArgs(tablespaces map[string]string, wal string) (args []string) {
	for _, id := range slices.Sorted(maps.Keys(tablespaces)) {
		args = append(args, "--tablespace-map="+id+"="+tablespaces[id])
	}
	if wal != "" {
		args = append(args, "--link-map=pg_wal="+wal)
	}
	return args
}
