package postgres

import (
	"strings"
	"testing"
)

func TestCheckpointsSQL(t *testing.T) {
	for major, view := range map[int]string{14: "pg_stat_bgwriter", 16: "pg_stat_bgwriter",
		17: "pg_stat_checkpointer", 18: "pg_stat_checkpointer"} {
		if sql := checkpointsSQL(major); !strings.HasSuffix(sql, view) {
			t.Errorf("PostgreSQL %d is asked %q", major, sql)
		}
	}
}
