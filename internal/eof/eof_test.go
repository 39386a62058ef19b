package eof

import (
	"errors"
	"io"
	"net/url"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/download"
)

func TestReaderPassesOnTheDataAndItsEnd(t *testing.T) {
	require.NoError(t, iotest.TestReader(NewReader(strings.NewReader("data")), []byte("data")))
	for _, short := range []string{"", "da"} {
		r := NewReader(strings.NewReader(short))
		_, err := io.ReadFull(r, make([]byte, 4))
		require.True(t, Reached(err))
		require.NoError(t, r.Err())
	}
}

func TestFailureIsNoEndAndLasts(t *testing.T) {
	for _, failure := range download.Failures() {
		r := NewReader(iotest.DataErrReader(download.Break(strings.NewReader("data"), 2, failure)))
		_, err := io.ReadFull(r, make([]byte, 2))
		require.NoError(t, err, "io.ReadFull drops the failure")
		_, err = io.ReadFull(r, make([]byte, 2))
		require.ErrorIs(t, err, failure)
		require.NotErrorIs(t, err, io.EOF)
		require.False(t, Reached(err))
		require.Equal(t, failure, r.Err())
	}
}

func TestMaskHidesOnlyTheEnd(t *testing.T) {
	cause := errors.Join(&url.Error{Op: "Get", Err: io.EOF}, io.ErrClosedPipe)
	err := Mask(cause)
	require.EqualError(t, err, cause.Error())
	require.ErrorIs(t, err, io.ErrClosedPipe)
	require.NotErrorIs(t, err, io.ErrUnexpectedEOF)
	require.ErrorIs(t, Mask(io.ErrUnexpectedEOF), io.ErrUnexpectedEOF)
	require.ErrorAs(t, err, new(*url.Error))
	require.NotErrorIs(t, err, io.EOF)
	require.NotErrorIs(t, Mask(io.EOF), io.EOF)
	require.Equal(t, io.ErrClosedPipe, Mask(io.ErrClosedPipe))
	require.NoError(t, Mask(nil))
}

func TestFailureOfAStrictReaderMatchesNoEnd(t *testing.T) {
	for _, failure := range download.Failures() {
		_, err := io.ReadAll(NewStrictReader(download.Break(strings.NewReader("data"), 2, failure)))
		require.EqualError(t, err, failure.Error())
		require.NotErrorIs(t, err, io.EOF)
		require.NotErrorIs(t, err, io.ErrUnexpectedEOF)
	}
}
