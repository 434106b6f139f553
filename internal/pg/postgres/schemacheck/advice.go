package schemacheck

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// Topic is a kind of [Advice].
type Topic string

// The topics of advice.
const (
	Bloat          Topic = "bloat"
	VacuumBacklog  Topic = "vacuum"
	DuplicateIndex Topic = "duplicate"
)

// Advice is a piece of routine maintenance.
type Advice struct {
	Topic    Topic  `json:"topic"`
	Database string `json:"database"`
	Text     string `json:"text"`
	SQL      string `json:"sql"`
	Weight   int64  `json:"weight"` // orders the advice of one topic
}

// Limits are the sizes below which a table is not worth an operator's time.
type Limits struct{ WastedBytes, DeadRows int64 }

// DefaultLimits are the limits of pgha doctor.
var DefaultLimits = Limits{WastedBytes: 64 << 20, DeadRows: 100_000}

// bloatSQL compares a table's pages with those that its rows need, as of the last ANALYZE. A row has 28 bytes of overhead. Padding
// and the unused ends of pages are unknown, so a table must be three times as large as the estimate.
// Without SKIP_LOCKED, the vacuum would wait for a dump, and all clients of the table for the vacuum.
const bloatSQL = `
SELECT format('%s takes %s for about %s of rows', c.oid::regclass, pg_size_pretty(size), pg_size_pretty(needed)),
       format('VACUUM (FULL, ANALYZE, SKIP_LOCKED) %s', c.oid::regclass), size - needed
  FROM pg_class c,
       LATERAL (SELECT relpages * current_setting('block_size')::int8) s (size),
       LATERAL (SELECT 28 + coalesce(sum(stawidth * (1 - stanullfrac)), 0), count(stawidth) = count(*)
                  FROM pg_attribute LEFT JOIN pg_statistic ON starelid = attrelid AND staattnum = attnum AND NOT stainherit
                 WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) w (width, analyzed),
       LATERAL (SELECT (reltuples * width * 100 / coalesce(substring(reloptions::text FROM 'fillfactor=([1-9]\d+)')::int, 100))::int8) n (needed)
 WHERE relkind IN ('r', 'm') AND relpersistence <> 't' AND relam = (SELECT oid FROM pg_am WHERE amname = 'heap') AND size >= $1
   AND (analyzed AND reltuples > 0 OR reltuples = 0) AND size > 3 * needed AND size - needed >= $1`

// backlogSQL finds tables with more than twice the dead rows at which autovacuum starts by default.
const backlogSQL = `
SELECT format('%s has %s dead and %s live rows (%s)', oid::regclass, dead, live,
              CASE WHEN NOT current_setting('autovacuum')::bool THEN 'autovacuum is off'
                   WHEN reloptions::text ~* 'autovacuum_enabled=(f|of|n|0)' THEN 'autovacuum is off for this table'
                   ELSE coalesce('last autovacuum ' || date_trunc('second', now() - pg_stat_get_last_autovacuum_time(oid)) || ' ago',
                                 'no autovacuum has finished') END),
       format('VACUUM (ANALYZE) %s', oid::regclass), dead
  FROM pg_class, pg_stat_get_dead_tuples(oid) dead, greatest(pg_stat_get_live_tuples(oid), reltuples::int8 - dead) live
 WHERE relkind IN ('r', 'm') AND relpersistence <> 't' AND dead >= $1 AND dead > live / 2`

// duplicatesSQL keeps, of equal indexes, the one that enforces most, and never proposes one that anything depends on.
// A violation names the oldest unique index, and applications recognize the error by that name.
// It compares parse trees, because pg_get_indexdef locks the table. PostgreSQL 14 lacks indnullsnotdistinct.
const duplicatesSQL = `
SELECT format('%s duplicates %s', indexrelid::regclass, kept::regclass), format('DROP INDEX CONCURRENTLY %s', indexrelid::regclass),
       relpages::int8
  FROM (SELECT indexrelid, relpages, required, indisunique, first_value(indexrelid) OVER equal AS kept
          FROM pg_index JOIN pg_class c ON c.oid = indexrelid,
               LATERAL (SELECT indisreplident OR indisclustered OR relispartition
                               OR indexrelid IN (SELECT conindid FROM pg_constraint)) r (required)
         WHERE indisvalid AND relkind = 'i' AND relpersistence <> 't'
        WINDOW equal AS (PARTITION BY indrelid, relam, indnkeyatts, indkey::text, indclass, indcollation, indoption::text,
                                      CASE WHEN indisunique THEN nullif(to_json(pg_index) ->> 'indnullsnotdistinct', 'false') END,
                                      regexp_replace(concat(indexprs, '/', indpred), ':location -?\d+', '', 'g')
                         ORDER BY indisunique DESC, indimmediate DESC, required DESC, indexrelid)) i
 WHERE indexrelid <> kept AND NOT required AND NOT (indisunique AND indexrelid < kept)`

// ReadAdvice returns the three weightiest pieces of advice on each topic.
func ReadAdvice(ctx context.Context, conn *pgx.Conn, limits Limits) ([]Advice, error) {
	if err := UseUTF8(ctx, conn); err != nil {
		return nil, err
	}
	var all []Advice
	for _, q := range []struct {
		topic Topic
		sql   string
		args  []any
	}{
		{Bloat, bloatSQL, []any{limits.WastedBytes}},
		{VacuumBacklog, backlogSQL, []any{limits.DeadRows}},
		{DuplicateIndex, duplicatesSQL, nil},
	} {
		a := Advice{Topic: q.topic, Database: conn.Config().Database}
		rows, _ := conn.Query(ctx, q.sql+" ORDER BY 3 DESC, 1 LIMIT 3", q.args...) // ForEachRow returns the error
		_, err := pgx.ForEachRow(rows, []any{&a.Text, &a.SQL, &a.Weight}, func() error {
			all = append(all, a)
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("read advice (%s): %w", q.topic, err)
		}
	}
	return all, nil
}
