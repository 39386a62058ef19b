package percolator

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

// snapshots is a set of times at which transactions read, now or later.
type snapshots struct {
	from  uint64   // every time from here on
	times []uint64 // and these, sorted
}

func (s *snapshots) oldest() uint64 {
	if len(s.times) == 0 {
		return s.from
	}
	return min(s.from, s.times[0])
}

// excludes reports whether none of the snapshots sees a version.
func (s *snapshots) excludes(v version) bool {
	i, _ := slices.BinarySearch(s.times, v.commit)
	return v.until != 0 && v.until <= s.from && (i == len(s.times) || s.times[i] > v.until)
}

// registry is the value of clientsKey. An entry covers a client before the client gets a start time.
//
// All clients compete for this key. If the key is busy or the store is slow, a client adds a shared entry.
// That entry keeps all later snapshots until its lease ends, so that the clients need not write for short transactions.
type registry struct {
	newest  uint64 // a recent time of the oracle
	clients []client
}

type client struct {
	id    uint64
	lease lease
	snapshots
}

const sharedID = 0 // the id of each shared entry

// shares reports whether a shared entry keeps all snapshots from a time on, for at least a period.
func (g registry) shares(from uint64, period time.Duration) bool {
	return slices.ContainsFunc(g.clients, func(c client) bool {
		return c.id == sharedID && c.from <= from && c.lease.left() >= period
	})
}

// needed returns the snapshots of all live clients. The time now must be read before the registry was read, so that
// a client without an entry starts after now.
func (g registry) needed(now uint64) *snapshots {
	all := &snapshots{from: now}
	for _, c := range g.clients {
		if !c.lease.expired() {
			all.from, all.times = min(all.from, c.from), append(all.times, c.times...)
		}
	}
	slices.Sort(all.times)
	return all
}

func (g registry) encode() []byte {
	b := wire.AppendUvarint(wire.AppendUvarint([]byte{format}, g.newest), uint64(len(g.clients)))
	for _, c := range g.clients {
		b = wire.AppendUvarint(c.lease.append(wire.AppendUint64(b, c.id)), c.from)
		b = wire.AppendUvarint(b, uint64(len(c.times)))
		for _, t := range c.times {
			b = wire.AppendUvarint(b, t)
		}
	}
	return b
}

func loadRegistry(ctx context.Context, s Store) (g registry, version uint64, err error) {
	data, version, err := s.Get(ctx, clientsKey)
	if err != nil || version == 0 {
		return g, 0, err
	}
	if bytes.Equal(data, restoreMark) {
		return g, version, errRestoring
	}
	r := wire.NewReader(data)
	if _, err := r.Format(format, "percolator client list"); err != nil {
		return g, 0, err
	}
	g.newest = r.Uvarint()
	for range r.Count(12) {
		c := client{r.Uint64(), readLease(&r), snapshots{from: r.Uvarint()}}
		for range r.Count(1) {
			c.times = append(c.times, r.Uvarint())
		}
		g.clients = append(g.clients, c)
	}
	return g, version, r.Done()
}

// The value of crowdedKey is the format byte, and the period in which a client asks for a shared entry.
func encodeRequest(request lease) []byte { return request.append([]byte{format}) }

func loadRequest(ctx context.Context, s Store) (request lease, version uint64, err error) {
	data, version, err := s.Get(ctx, crowdedKey)
	if err != nil || version == 0 {
		return request, 0, err
	}
	r := wire.NewReader(data)
	if _, err := r.Format(format, "percolator request"); err != nil {
		return request, 0, err
	}
	request = readLease(&r)
	return request, version, r.Done()
}

func checkOracle(ctx context.Context, cfg Config) error {
	g, _, err := loadRegistry(ctx, cfg.Store)
	if err != nil {
		return err
	}
	return checkAbove(ctx, cfg.Oracle, g.newest)
}

// checkAbove rejects an oracle that has not passed a time in the store.
func checkAbove(ctx context.Context, oracle TimeSource, stored uint64) error {
	now, err := oracle.Next(ctx)
	if err == nil && now <= stored {
		return fmt.Errorf("%w: it is at %d, and the store at %d", ErrOracleBehind, now, stored)
	}
	return err
}
