package valid_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/valid"
)

func TestAllFaultsAreJoinedInOrder(t *testing.T) {
	v := valid.New("100%: Config.", io.EOF, nil)
	require.False(t, v.Require(false, "ID is required"))
	v.Refuse(true, "Size %d is negative", -1)
	v.Fail("Dir: %w", io.ErrClosedPipe)
	v.Add(nil, io.ErrShortWrite)
	require.EqualError(t, v.Err(), "EOF\n100%: Config.ID is required\n100%: Config.Size -1 is negative\n"+
		"100%: Config.Dir: io: read/write on closed pipe\nshort write")
	require.ErrorIs(t, v.Err(), io.ErrClosedPipe)
}

func TestNoFaultIsNil(t *testing.T) {
	v := valid.New("Config.", nil)
	require.True(t, v.Require(true, "ID is required"))
	v.Refuse(false, "Size is negative")
	v.Add(nil)
	require.NoError(t, v.Err())
}
