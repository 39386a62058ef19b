package kv

import (
	"encoding/binary"
	"math"
	"strings"
	"unsafe"
)

// item is a KV in one allocation, which never changes and has no pointers for the garbage collector to follow. The struct is
// only its head. Behind the head stand: key | value | length of the rest (1 byte) | Create, Version and Lease as uvarints.
// So an item must not be copied, and only newItem makes one.
//
// A string or a slice would do without package unsafe. But each reference would have two or three times the size, and each
// read would copy the key or the value.
type item struct {
	mod                  uint64
	hash                 uint64 // KV.hash
	keyBytes, valueBytes uint32
}

const itemHead = int(unsafe.Sizeof(item{}))

// fitsItem reports whether the key and the value are below 4 GiB each. No log carries a larger command.
func (k *KV) fitsItem() bool { return uint64(max(len(k.Key), len(k.Value))) <= math.MaxUint32 }

// newItem copies a KV.
func newItem(k *KV) *item {
	if !k.fitsItem() {
		panic("kv: a key or a value has 4 GiB or more")
	}
	numbers := make([]byte, 0, 3*binary.MaxVarintLen64)
	for _, v := range [...]uint64{k.Create, k.Version, k.Lease} {
		numbers = binary.AppendUvarint(numbers, v)
	}
	words := make([]uint64, (itemHead+len(k.Key)+len(k.Value)+1+len(numbers)+7)/8) // words align the head
	it := (*item)(unsafe.Pointer(&words[0]))
	*it = item{mod: k.Mod, hash: k.hash(), keyBytes: uint32(len(k.Key)), valueBytes: uint32(len(k.Value))}
	tail := it.tail(0, len(k.Key)+len(k.Value)+1+len(numbers))
	n := copy(tail, k.Key)
	n += copy(tail[n:], k.Value)
	tail[n] = byte(len(numbers))
	copy(tail[n+1:], numbers)
	return it
}

// at returns the address of a byte behind the head.
func (it *item) at(offset int) *byte { return (*byte)(unsafe.Add(unsafe.Pointer(it), itemHead+offset)) }

func (it *item) tail(offset, n int) []byte { return unsafe.Slice(it.at(offset), n) }

// key shares the memory of the item, and so keeps the value alive.
func (it *item) key() string { return unsafe.String(it.at(0), it.keyBytes) }

// kv shares the memory of the item.
func (it *item) kv() KV {
	k := KV{Key: it.key(), Mod: it.mod}
	if it.valueBytes > 0 {
		k.Value = it.tail(int(it.keyBytes), int(it.valueBytes))
	}
	end := len(k.Key) + len(k.Value)
	numbers := it.tail(end+1, int(*it.at(end)))
	var n, m int
	k.Create, n = binary.Uvarint(numbers)
	k.Version, m = binary.Uvarint(numbers[n:])
	k.Lease, _ = binary.Uvarint(numbers[n+m:])
	return k
}

// size is KV.size.
func (it *item) size() int64 { return int64(it.keyBytes) + int64(it.valueBytes) + keyOverhead }

func byKeys(a, b *item) int { return strings.Compare(a.key(), b.key()) }
