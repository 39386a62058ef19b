package crdt

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/shared"
	"github.com/coterie-go/coterie/internal/wire"
)

// GCounter is a grow-only counter. Each replica has its own count, and the value is the sum of all counts (Shapiro et
// al., "A Comprehensive Study of Convergent and Commutative Replicated Data Types", 2011, Specification 6).
//
// An increment does not allocate, because a counter with one replica stores the count in the value itself. So a delta needs
// no other memory.
//
// The state keeps one count for each id that has ever written. Its encoding takes the id and about 3 bytes. If ids change
// with each deploy, see "Past writers" in [github.com/coterie-go/coterie/crdt/gossip].
//
// The zero value is 0, ready to use. Call Clone to copy it. Concurrent reads are safe, but a write needs exclusive access.
//
//nolint:recvcheck // readers have a value receiver, to work on results and map elements, as with clock.Vector
type GCounter struct {
	only count               // the count, as long as many has no memory; n is 0 if there is none
	many shared.Slice[count] // sorted by id; none is 0
}

type count struct {
	id coterie.NodeID
	n  uint64
}

// Inc adds n to the count of replica id and returns the delta. Only the replica itself may use its id. A replica's
// count saturates at the maximum uint64.
func (c *GCounter) Inc(id coterie.NodeID, n uint64) (delta GCounter) {
	if n == 0 {
		return delta
	}
	at := c.slot(id)
	at.n = addUint64(at.n, n)
	return GCounter{only: *at}
}

// slot returns the count of an id, and creates it if there is none.
func (c *GCounter) slot(id coterie.NodeID) *count {
	if c.many.IsZero() {
		if c.only.n == 0 || c.only.id == id {
			c.only.id = id
			return &c.only
		}
		c.share()
	}
	i, found := findCount(c.many.Get(), id)
	if !found {
		c.many.Insert(i, count{id: id})
	}
	return &c.many.Get()[i]
}

// share moves the count out of the value. A count beside shared memory would show an assigned copy half of a merge.
func (c *GCounter) share() {
	if !c.many.IsZero() {
		return
	}
	c.many = shared.Make[count](2)
	if c.only.n > 0 {
		c.many.Append(c.only)
	}
	c.only = count{}
}

func findCount(counts []count, id coterie.NodeID) (int, bool) {
	lo, hi := 0, len(counts)
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		switch e := counts[mid].id; {
		case e == id:
			return mid, true
		case e < id:
			lo = mid + 1
		default:
			hi = mid
		}
	}
	return lo, false
}

// Value returns the sum of all counts. It saturates at the maximum uint64.
func (c GCounter) Value() uint64 {
	n := c.only.n
	for _, e := range c.many.Get() {
		n = addUint64(n, e.n)
	}
	return n
}

// Get returns the count of one replica.
func (c GCounter) Get(id coterie.NodeID) uint64 {
	if i, found := findCount(c.many.Get(), id); found {
		return c.many.Get()[i].n
	}
	if c.only.id == id {
		return c.only.n
	}
	return 0
}

// All yields each replica's count, by id. The loop may change the counter, and may or may not get the added replicas.
func (c GCounter) All() iter.Seq2[coterie.NodeID, uint64] {
	return func(yield func(coterie.NodeID, uint64) bool) {
		if c.only.n > 0 {
			yield(c.only.id, c.only.n)
		}
		for i := 0; i < len(c.many.Get()); i++ {
			counts := c.many.Get()
			e := counts[i]
			if !yield(e.id, e.n) {
				return
			}
			if grown := c.many.Get(); len(grown) > len(counts) {
				i, _ = findCount(grown, e.id)
			}
		}
	}
}

// Merge merges another replica's state or delta into c. It leaves o unchanged and shares no memory with it. It allocates
// only for replicas that c lacks.
func (c *GCounter) Merge(o GCounter) {
	if o.only.n > 0 {
		c.raise(o.only)
	}
	ours, theirs := c.many.Get(), o.many.Get()
	i := 0
	for ; i < len(ours) && i < len(theirs) && ours[i].id == theirs[i].id; i++ { // most often both know the same replicas
		ours[i].n = max(ours[i].n, theirs[i].n)
	}
	for _, e := range theirs[i:] {
		c.raise(e)
	}
}

// raise increases a replica's count to at least the count in e.
func (c *GCounter) raise(e count) {
	at := c.slot(e.id)
	at.n = max(at.n, e.n)
}

// Context returns the count of each replica. If a replica's own count is lower here than in another state, the replica
// has lost its latest state.
func (c GCounter) Context() clock.Vector { return counted(clock.Vector{}, c.All()) }

// counted adds counts to a version, and stays within the range of a version.
func counted(v clock.Vector, counts iter.Seq2[coterie.NodeID, uint64]) clock.Vector {
	for id, n := range counts {
		v.Set(id, min(addUint64(v.Get(id), n), clock.MaxTime-1))
	}
	return v
}

// Clone returns a copy that shares no memory with c.
func (c GCounter) Clone() GCounter { return GCounter{c.only, c.many.Clone()} }

// AppendBinary appends the encoding of c. It never fails. Equal states have equal encodings.
func (c GCounter) AppendBinary(b []byte) ([]byte, error) {
	return c.appendCounts(appendHead(b, kindGCounter)), nil
}

func (c GCounter) appendCounts(b []byte) []byte {
	replicas := len(c.many.Get())
	if c.only.n > 0 {
		replicas = 1
	}
	b = wire.AppendUvarint(b, uint64(replicas))
	for id, n := range c.All() {
		b = wire.AppendUvarint(wire.AppendString(b, id), n)
	}
	return b
}

// MarshalBinary returns the encoding of c.
func (c GCounter) MarshalBinary() ([]byte, error) { return c.AppendBinary(nil) }

// UnmarshalBinary sets c from an encoding. It returns an error for malformed bytes and leaves c unchanged. For a newer
// format it returns a *coterie.FormatError.
func (c *GCounter) UnmarshalBinary(b []byte) error {
	r := wire.NewReader(b)
	if err := readHead(&r, kindGCounter); err != nil {
		return err
	}
	read := readCounts(&r)
	if err := r.Done(); err != nil {
		return decoded(kindGCounter, err)
	}
	*c = read
	return nil
}

func readCounts(r *wire.Reader) (c GCounter) {
	n := r.Count(2)
	var last coterie.NodeID
	for i := range n {
		e := count{coterie.NodeID(r.String()), r.Uvarint()}
		switch {
		case r.Err() != nil:
			return c
		case e.n == 0 || (i > 0 && e.id <= last):
			r.Fail("count of %q is 0 or out of order", e.id)
			return c
		case n == 1:
			c.only = e
		default:
			c.many.Append(e)
		}
		last = e.id
	}
	return c
}

// MarshalJSON returns an object of replicas and counts, {"a":3,"b":1}.
func (c GCounter) MarshalJSON() ([]byte, error) {
	return json.Marshal(maps.Collect(c.All()))
}

// UnmarshalJSON sets c from the output of MarshalJSON. After an error, and for null, c is unchanged. It rejects an id
// with the character U+FFFD, which MarshalJSON writes for bytes that are not UTF-8.
func (c *GCounter) UnmarshalJSON(b []byte) error {
	var counts map[coterie.NodeID]uint64
	if err := json.Unmarshal(b, &counts); err != nil || counts == nil {
		return decoded(kindGCounter, err)
	}
	var read GCounter
	for _, id := range slices.Sorted(maps.Keys(counts)) {
		if strings.ContainsRune(string(id), utf8.RuneError) {
			return decoded(kindGCounter, fmt.Errorf("JSON has changed the id %.80q; use MarshalBinary", id))
		}
		read.Inc(id, counts[id])
	}
	*c = read
	return nil
}

// PNCounter is a counter that can be incremented and decremented. It has a GCounter for each direction (Shapiro et al.,
// 2011, Specification 7). So it keeps up to two counts for each id that has ever written; see [GCounter] for the cost.
//
// The zero value is 0, ready to use. Call Clone to copy it. Concurrent reads are safe, but a write needs exclusive access.
//
//nolint:recvcheck // read methods have a value receiver, to work on results and map elements, as with clock.Vector
type PNCounter struct{ up, down GCounter }

// pair follows each change. It shares both halves or none, so that an assigned copy never sees half of a merge.
func (c *PNCounter) pair() {
	if c.up.many.IsZero() != c.down.many.IsZero() {
		c.up.share()
		c.down.share()
	}
}

// Add adds n, which may be negative, at replica id and returns the delta. Only the replica itself may use its id.
func (c *PNCounter) Add(id coterie.NodeID, n int64) (delta PNCounter) {
	if n < 0 {
		return c.Dec(id, -uint64(n))
	}
	return c.Inc(id, uint64(n))
}

// Inc increments the counter by n at replica id and returns the delta.
func (c *PNCounter) Inc(id coterie.NodeID, n uint64) (delta PNCounter) {
	delta.up = c.up.Inc(id, n)
	c.pair()
	return delta
}

// Dec decrements the counter by n at replica id and returns the delta.
func (c *PNCounter) Dec(id coterie.NodeID, n uint64) (delta PNCounter) {
	delta.down = c.down.Inc(id, n)
	c.pair()
	return delta
}

// Value returns the total counted up minus the total counted down. It saturates at the limits of int64.
func (c PNCounter) Value() int64 { return difference(c.up.Value(), c.down.Value()) }

// difference returns up minus down, and saturates at the limits of int64.
func difference(up, down uint64) int64 {
	if up >= down {
		return int64(min(up-down, math.MaxInt64))
	}
	return -int64(min(down-up, 1<<63))
}

// Merge merges another replica's state or delta into c.
func (c *PNCounter) Merge(o PNCounter) {
	c.up.Merge(o.up)
	c.down.Merge(o.down)
	c.pair()
}

// Context returns the sum of both counts of each replica, as GCounter.Context does.
func (c PNCounter) Context() clock.Vector { return counted(c.up.Context(), c.down.All()) }

// Clone returns a copy that shares no memory with c.
func (c PNCounter) Clone() PNCounter {
	clone := PNCounter{c.up.Clone(), c.down.Clone()}
	clone.pair()
	return clone
}

// AppendBinary appends the encoding of c. It never fails. Equal states have equal encodings.
func (c PNCounter) AppendBinary(b []byte) ([]byte, error) {
	return c.down.appendCounts(c.up.appendCounts(appendHead(b, kindPNCounter))), nil
}

// MarshalBinary returns the encoding of c.
func (c PNCounter) MarshalBinary() ([]byte, error) { return c.AppendBinary(nil) }

// UnmarshalBinary sets c from an encoding. It returns an error for malformed bytes and leaves c unchanged. For a newer
// format it returns a *coterie.FormatError.
func (c *PNCounter) UnmarshalBinary(b []byte) error {
	r := wire.NewReader(b)
	if err := readHead(&r, kindPNCounter); err != nil {
		return err
	}
	read := PNCounter{up: readCounts(&r)}
	read.down = readCounts(&r)
	read.pair()
	if err := r.Done(); err != nil {
		return decoded(kindPNCounter, err)
	}
	*c = read
	return nil
}

// MarshalJSON returns {"value":2,"up":{"a":3},"down":{"b":1}}.
func (c PNCounter) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		Value int64    `json:"value"`
		Up    GCounter `json:"up"`
		Down  GCounter `json:"down"`
	}{c.Value(), c.up, c.down})
}

// UnmarshalJSON sets c from the members "up" and "down" of the output of MarshalJSON, as [GCounter.UnmarshalJSON] does.
func (c *PNCounter) UnmarshalJSON(b []byte) error {
	var read *struct{ Up, Down *GCounter }
	if err := json.Unmarshal(b, &read); err != nil || read == nil {
		return decoded(kindPNCounter, err)
	}
	if read.Up == nil || read.Down == nil {
		return decoded(kindPNCounter, errors.New(`the JSON lacks "up" or "down"`))
	}
	c.up, c.down = *read.Up, *read.Down
	c.pair()
	return nil
}
