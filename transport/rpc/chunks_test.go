package rpc

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/transport/internal/frame"
)

func noise(length int) []byte {
	b := make([]byte, length)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // it never fails
	return b
}

func TestEqualValuesBehindDifferentHeadersShareTheirChunks(t *testing.T) {
	value := noise(3*maxWrite + 100)
	var first, second chunks
	first.add(slices.Concat([]byte("short"), value))
	second.add(slices.Concat([]byte("a longer header"), value))
	require.Len(t, first.list, 4)
	require.True(t, slices.Equal(first.list[1:], second.list[1:]))
}

func TestSharedAndPlainFramesKeepTheirOrder(t *testing.T) {
	source := noise(2*maxWrite + 1)
	lengths := rapid.SampledFrom([]int{0, 1, 100, maxWrite - 1, maxWrite, len(source)})
	rapid.Check(t, func(t *rapid.T) {
		r, w := io.Pipe()
		defer r.Close()
		o := &outbox{to: w, fail: func(error) {}, wg: new(sync.WaitGroup)}
		var want []byte
		for i, length := range rapid.SliceOfN(lengths, 1, 8).Draw(t, "lengths") {
			head, payload := []byte{byte(i)}, slices.Clone(source[:length])
			want = append(want, frame.New(kindResponse, slices.Concat(head, payload))...)
			if rapid.Bool().Draw(t, "shared") {
				o.pushShared(kindResponse, head, payload)
			} else {
				require.NoError(t, o.push(kindResponse, head, payload, 0, behind))
			}
			clear(payload) // a worker uses its buffer again
		}
		o.afterWrite(func() { _ = w.Close() })
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got))
	})
}
