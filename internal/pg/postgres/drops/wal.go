package drops

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
)

const (
	pageSize     = 8192
	recordHeader = 24
	maxRecord    = 64 << 20 // a longer record is skipped
)

// cursor reads fields in sequence. Past the end it returns zeros.
type cursor []byte

func at(data []byte, offset int) *cursor { return new(cursor(data[min(max(offset, 0), len(data)):])) }

func (c *cursor) take(n int) []byte {
	field := (*c)[:min(max(n, 0), len(*c))]
	*c = (*c)[len(field):]
	return field
}

func (c *cursor) padded(n int) []byte {
	var field [8]byte
	copy(field[:], c.take(n))
	return field[:]
}

func (c *cursor) u8() int     { return int(c.padded(1)[0]) }
func (c *cursor) u16() int    { return int(binary.NativeEndian.Uint16(c.padded(2))) }
func (c *cursor) u32() uint32 { return binary.NativeEndian.Uint32(c.padded(4)) }
func (c *cursor) u64() uint64 { return binary.NativeEndian.Uint64(c.padded(8)) }

// Read scans the next WAL file.
func (s *Scanner) Read(file io.Reader) error {
	page := make([]byte, pageSize)
	for {
		if _, err := io.ReadFull(file, page); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		s.readPage(page)
	}
}

func (s *Scanner) readPage(page []byte) {
	const longHeader = 2
	body, remaining := at(page, 24), int(at(page, 16).u32())
	if at(page, 2).u16()&longHeader != 0 {
		body.take(16)
	}
	if remaining != int(at(s.partial, 0).u32())-len(s.partial) { // the record began in a file that was not read, or was never finished
		s.partial = s.partial[:0]
		body.take(remaining)
		remaining = 0
	}
	for ; ; remaining = 0 {
		if remaining == 0 {
			body.take(len(*body) % 8)
			s.position = at(page, 8).u64() + uint64(len(page)-len(*body))
			if remaining = int(at(*body, 0).u32()); remaining < recordHeader || remaining > maxRecord {
				return
			}
		}
		part := body.take(remaining)
		s.partial = append(s.partial, part...)
		if len(part) < remaining {
			return
		}
		if hasValidCRC(s.partial) {
			s.apply(decode(s.partial, s.major))
		}
		s.partial = s.partial[:0]
	}
}

func hasValidCRC(raw []byte) bool {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(raw[recordHeader:], table), table, raw[:20]) == at(raw, 20).u32()
}

type record struct {
	xid           uint32
	manager, info int
	blocks        []block
	main          []byte
}

type pageID struct{ database, file, number uint32 }

type block struct {
	pageID
	fork, imageSize, dataSize int
	imageFlags, holeOffset    int
	image, data               []byte
}

// decode splits a record. All headers precede all payloads.
func decode(raw []byte, major int) record {
	const topLevelXID, origin, longMain, shortMain = 252, 253, 254, 255
	r := record{xid: at(raw, 4).u32(), info: at(raw, 16).u8(), manager: at(raw, 17).u8()}
	c := at(raw, recordHeader)
	var last block
	for payload := uint64(0); uint64(len(*c)) > payload; {
		switch c.u8() {
		case shortMain:
			payload += uint64(c.u8())
		case longMain:
			payload += uint64(c.u32())
		case origin:
			c.take(2)
		case topLevelXID:
			c.take(4)
		default:
			last = readBlockHeader(c, last.pageID, major)
			r.blocks = append(r.blocks, last)
			payload += uint64(last.imageSize + last.dataSize)
		}
	}
	for i, b := range r.blocks {
		r.blocks[i].image, r.blocks[i].data = c.take(b.imageSize), c.take(b.dataSize)
	}
	r.main = *c
	return r
}

func readBlockHeader(c *cursor, previous pageID, major int) block {
	const hasImage, sameRelation = 0x10, 0x80
	flags := c.u8()
	b := block{pageID: previous, fork: flags & 0x0f, dataSize: c.u16()}
	if flags&hasImage != 0 {
		b.imageSize, b.holeOffset, b.imageFlags = c.u16(), c.u16(), c.u8()
		if major < 15 { // bit 1 meant pglz, the only method
			b.imageFlags = b.imageFlags&imageHole | b.imageFlags<<1&imagePGLZ
		}
		if b.imageFlags&imageHole != 0 && b.imageFlags&(imagePGLZ|imageLZ4|imageZstd) != 0 {
			c.take(2) // the length of the hole
		}
	}
	if flags&sameRelation == 0 {
		c.take(4) // the tablespace
		b.database, b.file = c.u32(), c.u32()
	}
	b.number = c.u32()
	return b
}
