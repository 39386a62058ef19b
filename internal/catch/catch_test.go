package catch_test

import (
	"errors"
	"io"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/catch"
)

func outcome(f func() error) error {
	result := make(chan error)
	go catch.Run(f, func(err error) { result <- err })
	return <-result
}

func explode() error { panic(io.EOF) }

func TestRunReportsEachEndOfAFunction(t *testing.T) {
	require.NoError(t, outcome(func() error { return nil }))
	require.Equal(t, io.EOF, outcome(func() error { return io.EOF }))
	require.Equal(t, catch.ErrGoexit, outcome(func() error { runtime.Goexit(); return nil }))

	err := outcome(explode)
	require.Regexp(t, `(?s)^panic: EOF\n.*explode`, err.Error())
	require.NotErrorIs(t, err, io.EOF, "a caller would take the panic for an ordinary failure")
	panicked, ok := catch.Panicked(err)
	require.True(t, ok)
	require.Equal(t, io.EOF, panicked.Value)
	_, ok = catch.Panicked(errors.Join(err))
	require.False(t, ok)
}

func TestResumeKeepsTheValue(t *testing.T) {
	panicked, _ := catch.Panicked(catch.Call(explode))
	require.PanicsWithValue(t, io.EOF, panicked.Resume)
}
