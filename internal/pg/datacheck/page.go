package datacheck

import (
	"encoding/binary"
)

const pageSize = 8192

// Offsets in a page's header, as in "Database Page Layout" of PostgreSQL's manual.
const (
	checksumOffset = 8
	flagsOffset    = 10
	lowerOffset    = 12
	upperOffset    = 14
	specialOffset  = 16
	headerSize     = 24
)

const (
	knownFlags = 0b111
	// Lower LSNs mark the pages of an index that is being built, which are not in the WAL yet.
	firstRealLSN = 1000
)

// page is one block of a relation.
type page [pageSize]byte

var zeroPage page

func (p *page) field(offset int) uint16 { return binary.NativeEndian.Uint16(p[offset:]) }

func (p *page) lsn() uint64 {
	return uint64(binary.NativeEndian.Uint32(p[0:]))<<32 | uint64(binary.NativeEndian.Uint32(p[4:]))
}

// isZero reports whether the page was never written. PostgreSQL reads such a page as an empty one.
func (p *page) isZero() bool { return *p == zeroPage }

func (p *page) hasValidHeader() bool {
	lower, upper, special := p.field(lowerOffset), p.field(upperOffset), p.field(specialOffset)
	isOrdered := upper != 0 && lower <= upper && upper <= special && special <= pageSize
	return isOrdered && special%4 == 0 && p.field(flagsOffset)&^knownFlags == 0
}

// isValid reports whether PostgreSQL would accept the page as this block of a relation.
func (p *page) isValid(block uint32, checksums bool) bool {
	if !p.hasValidHeader() {
		return p.isZero()
	}
	return !checksums || p.checksum(block) == p.field(checksumOffset)
}

// isOld reports whether the page has contents that every copy had written at the horizon.
func (p *page) isOld(horizon uint64) bool {
	switch {
	case !p.hasValidHeader():
		return false
	case p.lsn() >= firstRealLSN:
		return p.lsn() <= horizon
	}
	// Rows that were loaded with wal_level = minimal have no LSN. Only a table's page has no special space.
	return p.field(specialOffset) == pageSize && p.field(lowerOffset) > headerSize
}

// The checksum treats a page as a table of 32-bit words, and hashes each column. The seeds are part of the on-disk format.
const (
	columns = 32
	rowSize = 4 * columns
)

var columnSeeds = [columns]uint32{
	0x5b1f36e9, 0xb8525960, 0x02ab50aa, 0x1de66d2a, 0x79ff467a, 0x9bb9f8a3, 0x217e7cd2, 0x83e13d2c,
	0xf8d4474f, 0xe39eb970, 0x42c6ae16, 0x993216fa, 0x7b093b5d, 0x98daff3c, 0xf718902a, 0x0b1c9cdb,
	0xe58f764b, 0x187636bc, 0x5d7b3bb1, 0xe73de7de, 0x92bec979, 0xcca6c0b2, 0x304a0979, 0x85aa43d4,
	0x783125bb, 0x6ca8eaa2, 0xe407eac6, 0x4b5cfc3e, 0x9fbf8c76, 0x15ca20be, 0xf2ca9fd3, 0x959bd756,
}

func mix(x uint32) uint32 { return x*16777619 ^ x>>17 }

// checksum returns the value that the header must have.
func (p *page) checksum(block uint32) uint16 {
	// The stored checksum counts as zero. It is in the first row, so adding it to the seed cancels it.
	seeds := columnSeeds
	seeds[checksumOffset/4] ^= binary.NativeEndian.Uint32([]byte{p[checksumOffset], p[checksumOffset+1], 0, 0})
	total := block
	// Four columns at a time stay in registers, and keep the processor's multiplier busy.
	for column := 0; column < columns; column += 4 {
		a, b := seeds[column], seeds[column+1]
		c, d := seeds[column+2], seeds[column+3]
		for offset := 4 * column; offset <= pageSize-16; offset += rowSize {
			words := (*[16]byte)(p[offset:])
			a = mix(a ^ binary.NativeEndian.Uint32(words[0:]))
			b = mix(b ^ binary.NativeEndian.Uint32(words[4:]))
			c = mix(c ^ binary.NativeEndian.Uint32(words[8:]))
			d = mix(d ^ binary.NativeEndian.Uint32(words[12:]))
		}
		total ^= mix(mix(a)) ^ mix(mix(b)) ^ mix(mix(c)) ^ mix(mix(d))
	}
	return uint16(total%0xffff) + 1
}
