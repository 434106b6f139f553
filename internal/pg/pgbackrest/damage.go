package pgbackrest

import (
	"context"
	"encoding/json"
	"fmt"
)

// sourceAnnotation is the backup annotation that holds [Runner.Source].
const sourceAnnotation = "pgha-source"

// Damage describes the page checksum errors in a backup.
type Damage struct {
	Source string   // see [Runner.Source]; empty for backups of older versions
	Files  []string // relative to the data directory
}

// Damage lists the files of a backup that have page checksum errors.
func (r Runner) Damage(ctx context.Context, repo int, label string) (Damage, error) {
	out, err := r.output(ctx, shortTimeout, "info", repoFlag(repo), "--set="+label, "--output=json")
	if err != nil {
		return Damage{}, err
	}
	var stanzas []struct {
		Backup []struct {
			Annotation map[string]string
			Files      []string `json:"error-list"`
		}
	}
	if err := json.Unmarshal(out, &stanzas); err != nil {
		return Damage{}, fmt.Errorf("read pgBackRest's list of damaged files: %w", err)
	}
	if len(stanzas) == 0 || len(stanzas[0].Backup) == 0 {
		return Damage{}, fmt.Errorf("the repository has no backup %s", label)
	}
	b := stanzas[0].Backup[0]
	return Damage{Source: b.Annotation[sourceAnnotation], Files: b.Files}, nil
}
