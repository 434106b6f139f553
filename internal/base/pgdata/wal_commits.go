package pgdata

import (
	"encoding/binary"
	"os"
	"time"
)

// TransactionEnd is a WAL record at which a recovery to a time can stop: a commit or a rollback, also of a prepared transaction.
type TransactionEnd struct {
	LSN  uint64    // where the record begins
	Time time.Time // by the primary's clock
	// Abort marks the rollback of a transaction that was not prepared, which changes nothing that a client can see.
	Abort bool
}

// ReadTransactionEnds visits the transaction ends that begin in a segment, in order. Segments are numbered by their position.
// It also opens the following segments if a record continues there.
func ReadTransactionEnds(segment, size uint64, open func(segment uint64) (*os.File, error), visit func(TransactionEnd)) error {
	r := &walReader{segmentSize: size, position: segment * size, fetch: open}
	defer r.close()
	if err := r.skipToSegment(segment); err != nil {
		return err
	}
	for limit := (segment + 1) * size; r.position < limit; {
		if err := r.readRecord(); err != nil {
			return err
		}
		if end, ok := r.record.transactionEnd(); ok && r.previous < limit {
			end.LSN = r.previous
			visit(end)
		}
	}
	return nil
}

// The resource manager RM_XACT_ID, and the bits that tell its records apart.
const transactionResource, operationMask = 1, 0x70

// transactionEnd decodes a commit or abort record, as defined in xact.h and xlogrecord.h.
func (r *walRecord) transactionEnd() (end TransactionEnd, ok bool) {
	const (
		commit, abort, commitPrepared, abortPrepared = 0x00, 0x20, 0x30, 0x40
		epoch                                        = 946684800e6 // 2000-01-01 in microseconds
	)
	op := r.kind() & operationMask
	isEnd := op == commit || op == abort || op == commitPrepared || op == abortPrepared
	if r.resource() != transactionResource || !isEnd {
		return end, false
	}
	micros := int64(binary.NativeEndian.Uint64(r.mainData()))
	return TransactionEnd{Time: time.UnixMicro(epoch + micros).UTC(), Abort: op == abort}, true
}

// mainData returns the start of the main data of a record that refers to no block.
func (r *walRecord) mainData() []byte {
	const topLevelXID, origin, longMain = 252, 253, 254
	data := r[recordHeader:]
	if data[0] == origin {
		data = data[3:]
	}
	if data[0] == topLevelXID {
		data = data[5:]
	}
	if data[0] == longMain {
		return data[5:]
	}
	return data[2:]
}

// mainField returns a number of 32 bits from [walRecord.mainData].
func (r *walRecord) mainField(offset int) uint32 {
	return binary.NativeEndian.Uint32(r.mainData()[offset:])
}

// isPrepare reports whether the record is that of PREPARE TRANSACTION.
func (r *walRecord) isPrepare() bool {
	const prepare = 0x10
	return r.resource() == transactionResource && r.kind()&operationMask == prepare
}
