package part

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/greeting"
)

func TestOnlyTheOwnClusterDirectsANode(t *testing.T) {
	require.True(t, OfCluster(7, 7, true))
	require.True(t, OfCluster(7, 0, false))
	require.False(t, OfCluster(7, 0, true))
	require.False(t, OfCluster(7, 8, false))
}

func TestOnlyNewsAndResponsesAreReported(t *testing.T) {
	require.True(t, Reportable(greeting.Report{News: true}))
	require.True(t, Reportable(greeting.Report{Foreign: true}))
	require.True(t, Reportable(greeting.Report{Answers: true}))
	require.False(t, Reportable(greeting.Report{}))
}
