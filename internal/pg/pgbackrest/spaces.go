package pgbackrest

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// Space is a table space in a backup.
type Space struct {
	ID    string // its number, by which the database links to it
	Place string // where it was then
}

// Spaces lists the table spaces of a backup, by its label.
func (r Runner) Spaces(ctx context.Context, repo int, label string) ([]Space, error) {
	out, err := r.ask(ctx, short, "info", at(repo), "--set="+label, "--output=json")
	if err != nil {
		return nil, err
	}
	return parseSpaces(out)
}

func parseSpaces(data []byte) (out []Space, err error) {
	var stanzas []struct {
		Backup []struct {
			Tablespace []struct {
				Destination string
				OID         uint32
			}
		}
	}
	if err := json.Unmarshal(data, &stanzas); err != nil {
		return nil, fmt.Errorf("read pgBackRest's list of table spaces: %w", err)
	}
	for _, s := range stanzas {
		for _, b := range s.Backup {
			for _, space := range b.Tablespace {
				out = append(out, Space{strconv.FormatUint(uint64(space.OID), 10), space.Destination})
			}
		}
	}
	return out, nil
}

// mapped are the words that have parts of a database put elsewhere.
func mapped(spaces map[string]string, wal string) (args []string) {
	for _, id := range slices.Sorted(maps.Keys(spaces)) {
		args = append(args, "--tablespace-map="+id+"="+spaces[id])
	}
	if wal != "" {
		args = append(args, "--link-map=pg_wal="+wal)
	}
	return args
}
