package drops

import "slices"

// Flags of a page image.
const (
	imageHole = 0x01
	imagePGLZ = 0x04
	imageLZ4  = 0x08
	imageZstd = 0x10
)

// tupleHeader is the size of a heap tuple's header. Its last byte is the offset of the columns.
const tupleHeader = 23

// rows returns the rows of a page image by item number, and none if the image cannot be decompressed.
func (b block) rows() map[int]row {
	rows, image := map[int]row{}, b.image
	switch {
	case b.imageFlags&imagePGLZ != 0:
		image = decompressPGLZ(image)
	case b.imageFlags&imageLZ4 != 0:
		image = decompressLZ4(image)
	case b.imageFlags&imageZstd != 0:
		return rows
	}
	if len(image) > pageSize || b.holeOffset > len(image) {
		return rows
	}
	page := slices.Concat(image[:b.holeOffset], make([]byte, pageSize-len(image)), image[b.holeOffset:])
	const header, lower, normal = 24, 12, 1
	pointers := cursor(at(page, header).take(at(page, lower).u16() - header))
	for item := 1; len(pointers) > 0; item++ {
		if p := pointers.u32(); p>>15&3 == normal {
			tuple := at(page, int(p&0x7fff)).take(int(p >> 17))
			rows[item] = row(*at(tuple, at(tuple, tupleHeader-1).u8()))
		}
	}
	return rows
}

// appendMatch appends length bytes copied from distance bytes before the end. Source and destination may overlap.
func appendMatch(out []byte, distance, length int) []byte {
	for ; length > 0 && distance > 0 && distance <= len(out) && len(out) <= pageSize; length-- {
		out = append(out, out[len(out)-distance])
	}
	return out
}

func decompressPGLZ(in cursor) (out []byte) {
	for len(in) > 0 {
		for control := in.u8() | 0x100; control > 1 && len(in) > 0; control >>= 1 {
			first := in.u8()
			if control&1 == 0 {
				out = append(out, byte(first))
				continue
			}
			distance, length := first>>4<<8|in.u8(), first&15+3
			if length == 18 {
				length += in.u8()
			}
			out = appendMatch(out, distance, length)
		}
	}
	return out
}

func decompressLZ4(in cursor) (out []byte) {
	length := func(n int) int {
		for more := n == 15; more; {
			next := in.u8()
			n, more = n+next, next == 255
		}
		return n
	}
	for len(in) > 0 {
		token := in.u8()
		out = append(out, in.take(length(token>>4))...)
		distance := in.u8() | in.u8()<<8 // 0 after the last literals
		out = appendMatch(out, distance, length(token&15)+4)
	}
	return out
}
