package catch_test

import (
	"errors"
	"io"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/catch"
)

func explode() error { panic(io.EOF) }

func TestApartReportsEachEndOfAFunction(t *testing.T) {
	require.NoError(t, catch.Apart(func() error { return nil }))
	require.Equal(t, io.EOF, catch.Apart(func() error { return io.EOF }))
	require.Equal(t, catch.ErrGoexit, catch.Apart(func() error { runtime.Goexit(); return nil }))

	err := catch.Apart(explode)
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

func TestEachFinishesBeforeAPanicGoesOnWithItsStack(t *testing.T) {
	var called []int
	err := catch.Call(func() error {
		catch.Each([]int{1, 2, 3, 4}, func(i int) {
			if called = append(called, i); i%2 == 1 {
				_ = explode()
			}
		})
		return nil
	})
	require.Equal(t, []int{1, 2, 3, 4}, called)
	require.Regexp(t, `(?s)^panic: EOF\n.*explode`, err.Error())
}
