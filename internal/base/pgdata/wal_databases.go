package pgdata

import "encoding/binary"

// The resource manager RM_DBASE_ID, and its record for a file copy, as in dbcommands_xlog.h.
const databaseResource, databaseFileCopy = 4, 0x00

// fileCopy decodes the record of a database that is copied file by file.
func (r *walRecord) fileCopy() (database, source uint32, ok bool) {
	const databaseAt, sourceAt = 0, 8
	if r.resource() != databaseResource || r.kind() != databaseFileCopy {
		return 0, 0, false
	}
	return r.mainField(databaseAt), r.mainField(sourceAt), true
}

// changedDatabase returns the database whose files a record changes. magic is that of the record's page.
// A statement that creates or deletes a table also changes pages of the catalogs, and all pages of one record are in one database.
func (r *walRecord) changedDatabase(magic uint16) (database uint32, ok bool) {
	const (
		hintImage  = 0xA0 // XLOG_FPI_FOR_HINT, which changes no row
		maxBlockID = 32
		hasImage   = 0x10
	)
	if r.resource() == databaseResource { // each of these records begins with the database that it creates, moves or drops
		return r.mainField(0), true
	}
	if _, _, isTruncation := r.truncation(); isTruncation {
		return r.mainField(truncatedDatabaseAt), true
	}
	block := r[recordHeader:] // XLogRecordBlockHeader of xlogrecord.h
	hasBlock := r.length() > recordHeader && block[0] <= maxBlockID
	if !hasBlock || r.is(hintImage) {
		return 0, false
	}
	locator := block[4:] // tablespace, database and relation
	if block[1]&hasImage != 0 {
		locator = locator[imageHeaderSize(locator, magic):]
	}
	return binary.NativeEndian.Uint32(locator[4:]), true
}

// imageHeaderSize takes an XLogRecordBlockImageHeader. The length of the page's hole follows it if the image is compressed.
func imageHeaderSize(header []byte, magic uint16) int {
	const (
		plainSize, holeLengthSize = 5, 2
		flagsAt, hasHole          = 4, 0x01
		magicOfVersion15          = 0xD110
	)
	var isCompressed byte = 0x1C // pglz, LZ4 or Zstandard
	if magic < magicOfVersion15 {
		isCompressed = 0x02
	}
	if header[flagsAt]&hasHole != 0 && header[flagsAt]&isCompressed != 0 {
		return plainSize + holeLengthSize
	}
	return plainSize
}
