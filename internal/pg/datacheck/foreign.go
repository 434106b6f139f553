package datacheck

import (
	"context"
	"encoding/binary"
	"errors"
	"path"
	"slices"

	"github.com/jackc/pgx/v5"
)

// A longer file normally shows that the other copy has lost pages. But a replay can copy a database from a later state of its
// template (see pgdata.CopySearch), and then it is the longer file that is wrong. A transaction writes to only one database, so there
// is a proof: the same row is in two databases, although it was written after one of them had been created.

// maxProofPages limits the pages of a file that are searched for that proof.
const maxProofPages = 64

// longerCopy is the data directory that has the pages which another copy lacks.
type longerCopy struct {
	name                   string
	dataDir, tablespaceDir string
	// server is a running copy. All copies know when a database was created.
	server Copy
}

// attribute takes the findings against other copies. It names this copy instead in each database that it has copied wrongly.
func (c longerCopy) attribute(ctx context.Context, losses []Finding) ([]Finding, error) {
	isMiscopied := map[uint32]bool{}
	for _, loss := range losses {
		f, _ := parseRelationFile(loss.File)
		// OIDs ascend, so a file from the template has a lower number than its database.
		mayBeFromTemplate := f.filenode < f.database
		if loss.Fault != MissingPages || !mayBeFromTemplate || isMiscopied[f.database] {
			continue
		}
		isForeign, err := c.hasForeignRow(ctx, f, loss.Range)
		if err != nil {
			return nil, err
		}
		isMiscopied[f.database] = isForeign
	}
	for i, loss := range losses {
		if f, _ := parseRelationFile(loss.File); loss.Fault == MissingPages && isMiscopied[f.database] {
			losses[i].Node, losses[i].Fault = c.name, ForeignPages
		}
	}
	return losses, nil
}

// creation tells the rows that were written after a database had been created.
type creation struct {
	// transaction has created the database, or has changed its properties since.
	transaction uint32
	// hasWrapped means that transaction IDs have been reused, so that the ID of a frozen row says nothing about its age.
	hasWrapped bool
}

const creationSQL = `SELECT xmin::text::int8, pg_snapshot_xmax(pg_current_snapshot())::text::numeric >= 2 ^ 32
  FROM pg_database WHERE oid = $1`

// rowVersion is a row in a table's file, with the transaction that has written it.
type rowVersion struct {
	page   int64
	item   int
	writer uint32
}

func (c longerCopy) hasForeignRow(ctx context.Context, f relationFile, surplus Range) (isFound bool, _ error) {
	var created creation
	err := c.server.withSession(ctx, "postgres", func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, creationSQL, f.database).Scan(&created.transaction, &created.hasWrapped)
	})
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	r, err := newReader(c.dataDir)
	if err != nil {
		return false, err
	}
	defer r.close()
	surplus.To = min(surplus.To, surplus.From+maxProofPages)
	own, err := r.readLaterRows(ctx, surplus, created)
	if err != nil || len(own) == 0 {
		return false, err
	}
	isOwn := map[rowVersion]bool{}
	for _, row := range own {
		isOwn[row] = true
	}
	err = forEachDatabaseDir(c.dataDir, c.tablespaceDir, func(dir string) error {
		twin := Range{File: path.Join(dir, path.Base(f.path)), From: surplus.From, To: surplus.To}
		if other, _ := parseRelationFile(twin.File); isFound || other.database >= f.database { // a template is the older database
			return nil
		}
		theirs, err := r.readLaterRows(ctx, twin, created)
		isFound = slices.ContainsFunc(theirs, func(row rowVersion) bool { return isOwn[row] })
		return err
	})
	return isFound, err
}

// readLaterRows returns the rows in a range that were written after a database had been created. An index has none.
func (r *reader) readLaterRows(ctx context.Context, pages Range, created creation) (rows []rowVersion, err error) {
	err = r.read(ctx, pages, func(number int64, p *page) bool {
		for item := range p.itemCount() {
			writer, isFrozen, ok := p.writerOf(item)
			hasKnownAge := !isFrozen || !created.hasWrapped
			if ok && hasKnownAge && precedes(created.transaction, writer) {
				rows = append(rows, rowVersion{page: number, item: item, writer: writer})
			}
		}
		return true
	})
	return rows, err
}

const itemSize = 4

// itemCount returns the number of line pointers in a table's page, and 0 for any other page.
func (p *page) itemCount() int {
	if !p.hasValidHeader() || p.field(specialOffset) != pageSize {
		return 0
	}
	return max(int(p.field(lowerOffset))-headerSize, 0) / itemSize
}

// writerOf returns t_xmin of an item, as in "Table Row Layout" of PostgreSQL's manual. Both architectures are little-endian.
func (p *page) writerOf(item int) (transaction uint32, isFrozen, ok bool) {
	const (
		offsetBits, stateMask, normal = 15, 0b11, 1
		infomaskAt, frozen            = 20, 0x0300
		rowHeaderSize                 = 23
		firstNormalTransaction        = 3
	)
	pointer := binary.NativeEndian.Uint32(p[headerSize+item*itemSize:])
	offset := int(pointer & (1<<offsetBits - 1))
	if pointer>>offsetBits&stateMask != normal || offset+rowHeaderSize > pageSize {
		return 0, false, false
	}
	transaction = binary.NativeEndian.Uint32(p[offset:])
	return transaction, p.field(offset+infomaskAt)&frozen == frozen, transaction >= firstNormalTransaction
}
