package hashring

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

func TestDomainsHaveNoSpareCapacity(t *testing.T) {
	n, err := Config[string]{Domains: func(string) []string { return make([]string, 17) }}.naming() // an allocation rounds 17 up
	require.NoError(t, err)
	habittest.Append(t, n.member("a", 1).domains)
}
