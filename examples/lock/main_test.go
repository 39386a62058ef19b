package main

import (
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestMain lets the test binary be a worker too: the demonstration starts its own executable.
func TestMain(m *testing.M) {
	if slices.Contains(os.Args, "-worker") {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestStaleWriteIsRejected(t *testing.T) {
	for _, increments := range []int{1, 3} {
		require.NoError(t, demonstrate(t.Context(), increments, true))
	}
}

func TestNoIncrementsIsAnError(t *testing.T) {
	require.ErrorContains(t, demonstrate(t.Context(), 0, true), "-increments is 0")
}
