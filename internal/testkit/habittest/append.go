package habittest

import "github.com/stretchr/testify/require"

// Roomy returns the bytes of a text with spare capacity, as an append leaves them.
func Roomy(text string) []byte { return append(make([]byte, 0, len(text)+64), text...) }

// Append demands that several holders of a shared slice can append to it, without writing to the same memory.
func Append[S ~[]E, E any](t require.TestingT, shared S) {
	if h, ok := t.(interface{ Helper() }); ok {
		h.Helper()
	}
	require.NotEmpty(t, shared)
	require.Equal(t, len(shared), cap(shared), "an append would write into shared spare capacity")
}
