package tunneltest

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"pgregory.net/rapid"
)

// accept returns the next connection of a listener, or nil if the listener is closed.
func accept(peers net.Listener) <-chan net.Conn {
	accepted := make(chan net.Conn, 1)
	go func() {
		conn, _ := peers.Accept()
		accepted <- conn
	}()
	return accepted
}

// Connect returns both ends of a tunnel. The context of the dial has ended by then.
func (k Kind) Connect(tb testing.TB, peers net.Listener) (dialled, accepted net.Conn) {
	tb.Helper()
	next := accept(peers)
	ctx, cancel := context.WithTimeout(tb.Context(), timeout)
	defer cancel()
	dialled, err := k.Dialer(tb, Secret)(ctx, peers.Addr().String())
	require.NoError(tb, err)
	accepted = await(tb, next)
	tb.Cleanup(func() {
		_ = dialled.Close()
		_ = accepted.Close()
	})
	return dialled, accepted
}

func (k Kind) testBytesArriveInOrder(t *testing.T) {
	dialled, accepted := k.Connect(t, k.serve(t, checkSecret))
	sizes := rapid.OneOf(rapid.IntRange(0, 100), rapid.IntRange(32<<10-2, 32<<10+2), rapid.IntRange(0, 100<<10))
	rapid.Check(t, func(t *rapid.T) {
		from, to := dialled, accepted
		if rapid.Bool().Draw(t, "backwards") {
			from, to = to, from
		}
		writes := rapid.SliceOfN(sizes, 1, 4).Draw(t, "writes")
		readSize := 1 + sizes.Draw(t, "read size")
		total := 0
		for _, size := range writes {
			total += size
		}
		want := make([]byte, total)
		_, _ = rand.NewChaCha8([32]byte{rapid.Byte().Draw(t, "seed")}).Read(want)

		var writer errgroup.Group
		writer.Go(func() error { return writeInParts(from, want, writes) })
		got := make([]byte, total)
		for read := 0; read < total; {
			n, err := to.Read(got[read:min(read+readSize, total)])
			require.NoError(t, err)
			read += n
		}
		require.NoError(t, writer.Wait())
		require.True(t, string(want) == string(got), "the bytes differ")
	})
}

// writeInParts reuses its buffer, as package tcp does.
func writeInParts(conn net.Conn, data []byte, sizes []int) error {
	buffer := make([]byte, len(data))
	for _, size := range sizes {
		data = data[copy(buffer[:size], data):]
		if _, err := conn.Write(buffer[:size]); err != nil {
			return err
		}
		clear(buffer[:size])
	}
	return nil
}

func (k Kind) testCallerWaitsForAccept(t *testing.T) {
	arrived := make(chan struct{}, 3)
	peers := k.serve(t, func(string) error {
		arrived <- struct{}{}
		return nil
	})
	dial := k.Dialer(t, Secret)
	results := make(chan error, 1)
	call := func(ctx context.Context) {
		conn, err := dial(ctx, peers.Addr().String())
		if err == nil {
			err = conn.Close()
		}
		results <- err
	}

	impatient, leave := context.WithCancel(t.Context())
	go call(impatient)
	await(t, arrived)
	leave()
	require.ErrorIs(t, await(t, results), context.Canceled)

	go call(t.Context())
	await(t, arrived)
	go func() {
		for conn, err := peers.Accept(); err == nil; conn, err = peers.Accept() {
			_ = conn.Close()
		}
	}()
	require.NoError(t, await(t, results))

	require.NoError(t, peers.Close())
	require.NoError(t, peers.Close())
	_, err := peers.Accept()
	require.ErrorIs(t, err, net.ErrClosed)
	call(t.Context())
	require.ErrorContains(t, await(t, results), "the transport of this node is closed")
}

func (k Kind) testDialEndsWithItsContext(t *testing.T) {
	silent := Socket(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	dial, result := k.Dialer(t, Secret), make(chan error, 1)
	go func() {
		_, err := dial(ctx, silent.Addr().String())
		result <- err
	}()
	conn := await(t, accept(silent))
	defer func() { _ = conn.Close() }()
	require.NoError(t, conn.SetDeadline(time.Now().Add(timeout)))
	_, err := conn.Read(make([]byte, 1))
	require.NoError(t, err)
	cancel()
	require.ErrorIs(t, await(t, result), context.Canceled)
	_, err = io.Copy(io.Discard, conn)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the dial has left its socket open")
}

// Package tcp warns of each error but these two.
func (k Kind) testCloseEndsBothReads(t *testing.T) {
	peers := k.serve(t, checkSecret)
	for side := range 2 {
		var ends [2]net.Conn
		ends[0], ends[1] = k.Connect(t, peers)
		own, other := make(chan error, 1), make(chan error, 1)
		go func() { own <- read(ends[side]) }()
		go func() { other <- read(ends[1-side]) }()
		require.NoError(t, ends[side].Close())
		require.ErrorIs(t, await(t, own), net.ErrClosed)
		require.Equal(t, io.EOF, await(t, other))
	}
}

func read(conn net.Conn) error {
	_, err := conn.Read(make([]byte, 1))
	return err
}

// Package tcp finds a dead peer only by deadlines.
func (k Kind) testDeadlinesEndBlockedCalls(t *testing.T) {
	peers := k.serve(t, checkSecret)
	flood := func(conn net.Conn) (err error) {
		for block := make([]byte, 1<<20); err == nil; {
			_, err = conn.Write(block)
		}
		return err
	}
	for _, blocked := range []func(net.Conn) error{read, flood} {
		for side := range 2 {
			var ends [2]net.Conn
			ends[0], ends[1] = k.Connect(t, peers)
			conn, other := ends[side], ends[1-side]

			// A deadline that passes between two calls does no harm.
			require.NoError(t, conn.SetDeadline(time.Now().Add(-time.Second)))
			k.Connect(t, peers) // some round trips pass
			_, err := other.Write([]byte{1})
			require.NoError(t, err)
			require.NoError(t, conn.SetDeadline(time.Time{}))
			require.NoError(t, read(conn))

			result := make(chan error, 1)
			go func() { result <- blocked(conn) }()
			require.NoError(t, conn.SetDeadline(time.Now().Add(20*time.Millisecond)))
			require.ErrorIs(t, await(t, result), os.ErrDeadlineExceeded)
		}
	}
}
