"""Runs the table that also tests the Go package wal through pgha_wal. The argument is the launcher's directory."""
import json
import sys
from pathlib import Path

import pgha_wal

table = json.loads(Path('../../base/wal/testdata/names.json').read_text())

for row in table['positions']:
    assert pgha_wal.format_lsn(row['lsn']) == row['text'], row
    assert pgha_wal.parse_lsn(pgha_wal.format_padded_lsn(row['lsn'])) == row['lsn'], row
for row in table['positions'] + table['other_spellings']:
    assert pgha_wal.parse_lsn(row['text']) == row['lsn'], row
for text in table['not_positions']:
    try:
        lsn = pgha_wal.parse_lsn(text)
    except ValueError:
        continue
    raise AssertionError('%r is accepted as %d' % (text, lsn))

for row in table['segments']:
    assert pgha_wal.timeline_of(row['name']) == row['timeline'], row
    assert pgha_wal.segment_start(row['name'], row['size']) == row['start'], row
    for lsn in (row['start'], row['start'] + row['size'] - 1):
        assert pgha_wal.segment_name(row['timeline'], lsn, row['size']) == row['name'], row
for row in table['histories']:
    assert pgha_wal.timeline_of(row['name']) == row['timeline'], row
    assert pgha_wal.history_name(row['timeline']) == row['name'], row
assert pgha_wal.HISTORY_PLACEHOLDER.decode() == table['placeholder']

wal_dir = Path(sys.argv[1], 'pg_wal')
wal_dir.mkdir()
segments, histories = (sorted(row['name'] for row in table[kind]) for kind in ('segments', 'histories'))
for name in segments + histories + table['other_files']:
    (wal_dir / name).touch()
assert [path.name for path in pgha_wal.segment_files(wal_dir)] == segments
assert [path.name for path in pgha_wal.history_files(wal_dir)] == histories[::-1]
print('checked')
