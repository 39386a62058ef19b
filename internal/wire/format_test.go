package wire_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

func TestFormatAcceptsOneToNewest(t *testing.T) {
	for _, want := range []byte{1, 2} {
		r := wire.NewReader([]byte{want, 7})
		got, err := r.Format(2, "message")
		require.NoError(t, err)
		require.Equal(t, []byte{want, 7}, []byte{got, r.Byte()})
		require.NoError(t, r.Done())
	}
}

func TestNewerFormatIsAFormatErrorAndFailsTheReader(t *testing.T) {
	r := wire.NewReader([]byte{3, 7})
	_, err := r.Format(2, "test", "message")
	require.Equal(t, &coterie.FormatError{What: "test message", Got: 3, Max: 2}, err)
	require.Zero(t, r.Byte())
	require.Equal(t, err, r.Done())
}

func TestMissingFormatIsMalformed(t *testing.T) {
	for _, input := range [][]byte{nil, {0}} {
		r := wire.NewReader(input)
		_, err := r.Format(2, "message")
		require.NoError(t, err)
		require.ErrorIs(t, r.Done(), wire.ErrMalformed)
	}
}

func TestFormatDoesNotAllocate(t *testing.T) {
	input, name := []byte{1}, t.Name()
	require.Zero(t, testing.AllocsPerRun(10, func() {
		r := wire.NewReader(input)
		_, _ = r.Format(1, name, "message")
	}))
}
