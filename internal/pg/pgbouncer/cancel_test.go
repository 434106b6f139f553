package pgbouncer

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestReadCancel(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	for range 100 {
		var key CancelKey
		_, _ = random.Read(key[:])
		packet := append([]byte(cancelHeader), key[:]...)
		if got, ok := readCancel(bytes.NewReader(packet)); !ok || got != key {
			t.Fatalf("%x: key %x, accepted: %t", packet, got, ok)
		}
		damaged := bytes.Clone(packet)
		damaged[random.Uint64()%8] ^= 1 << (random.Uint64() % 8)
		for _, bad := range [][]byte{damaged, packet[:random.Uint64()%16]} {
			if _, ok := readCancel(bytes.NewReader(bad)); ok {
				t.Fatalf("%x was accepted", bad)
			}
		}
	}
}
