package medium_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/medium"
	"github.com/coterie-go/coterie/transport/host"
)

type wrapper struct {
	coterie.Journal
	medium.Medium
}

type directory struct{ moved error }

func (d *directory) CheckPlace() error { return d.moved }

func TestOnlyAKnownJournalInMemoryIsVolatile(t *testing.T) {
	memory := new(host.MemoryJournal)
	require.True(t, medium.Volatile(memory))
	require.True(t, medium.Volatile(wrapper{memory, medium.Of(memory)}))
	require.False(t, medium.Volatile(struct{ coterie.Journal }{memory}))
	require.False(t, medium.Volatile(nil))
}

func TestSnapshotsChangeOnlyBesideTheirJournal(t *testing.T) {
	var d directory
	files := medium.Beside(wrapper{Medium: medium.In(&d)}, new(host.MemorySnapshots))
	w, err := files.Create("first")
	require.NoError(t, err)
	require.NoError(t, w.Close())

	unfinished, err := files.Create("unfinished")
	require.NoError(t, err)
	d.moved = errors.New("moved")
	require.ErrorIs(t, unfinished.Close(), d.moved)
	_, err = files.Create("second")
	require.ErrorIs(t, err, d.moved)
	require.ErrorIs(t, files.Remove("first"), d.moved)
	names, err := files.Names()
	require.NoError(t, err)
	require.Equal(t, []string{"first"}, names)

	d.moved = nil
	require.NoError(t, files.Remove("first"))
}
