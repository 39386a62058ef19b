package kv

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestTreeKeepsItsSums(t *testing.T) {
	var check func(*rapid.T, *node)
	check = func(t *rapid.T, n *node) {
		if n != nil {
			check(t, n.left)
			check(t, n.right)
			require.Equal(t, newNode(n.item, n.item.hash(), n.priority, n.left, n.right), n)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		var root *node
		p := newPriorities()
		for range 30 {
			key := rapid.StringMatching("[a-c]{1,2}").Draw(t, "key")
			if mod := rapid.Uint64Range(0, 9).Draw(t, "revision"); mod == 0 {
				root = root.remove(key)
			} else {
				root = root.put(p, &KV{Key: key, Value: make([]byte, mod), Mod: mod})
			}
			check(t, root)
		}
	})
}
