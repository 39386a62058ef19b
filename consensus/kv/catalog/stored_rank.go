package catalog

import "github.com/coterie-go/coterie/consensus/kv"

// rankBeside returns the rank to compare with a stored key. Release 2 wrote the keys from before the identity. They may
// come from a backup of the registration's own store, whose revisions still count.
func (o origin) rankBeside(s store, stored kv.KV) uint64 {
	if stored.Mod < s.since {
		return o.rank
	}
	return o.rankIn(s)
}
