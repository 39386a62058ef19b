package conditions

import (
	"bytes"
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/swim"
)

// living lists the members in the state Alive.
func living[T any](members []membership.Member[T]) (ids []id) {
	for _, m := range members {
		if m.State == membership.Alive {
			ids = append(ids, m.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// The metadata of a swim member are the keys that it has written, and its newest value. Each group has its own AES key.
var swimAdapter = adapter{
	name: "membership/swim", has: peers | state | values | eventual, settings: []string{"ProbeInterval"},
	start: func(p *process) (*node, error) {
		var mu sync.Mutex
		meta := func(value []byte) []byte { return append([]byte(";"+strings.Join(p.disk.notes(), ";")+";"), value...) }
		secret := sha256.Sum256([]byte(p.group.name))
		n, err := swim.Start(swim.Config{
			ID: p.id, Seeds: without(p.peers, p.id), Meta: meta(nil), Keys: [][]byte{secret[:]}, Transport: p.link(0), Log: p.log,
			Seed: p.seed, ProbeInterval: pick(p.setting != "", 2*time.Second),
		})
		if err != nil {
			return nil, err
		}
		return &node{
			close: n.Close, err: n.Err, alive: func() []id { return living(n.Members()) },
			write: func(ctx context.Context, key string, value []byte) error {
				mu.Lock()
				defer mu.Unlock()
				p.disk.note(key)
				return n.Update(ctx, meta(value))
			},
			read: func(_ context.Context, key string) (bool, error) {
				has := func(m membership.Member[[]byte]) bool { return bytes.Contains(m.Meta, []byte(";"+key+";")) }
				return slices.ContainsFunc(n.Members(), has), nil
			},
		}, nil
	},
}
