package embed

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit"
)

func TestPanicOfValidateRejectsTheWriteAndReachesTheLogOfTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		_, node := singleSite(t, func(cfg *Config) {
			cfg.Log = log.Logger()
			cfg.KV.Validate = func(_, _ kv.View, changes []kv.Event) error {
				_ = changes[0].KV.Value[0]
				return nil
			}
		})
		_, err := node.KV().Put(soon(t), "port", nil)
		require.ErrorIs(t, err, kv.ErrInvalid)
		require.Regexp(t, "Validate panicked.*index out of range.*validate_test.go", log.String())
		_, err = node.KV().Put(soon(t), "port", []byte("80"))
		require.NoError(t, err)
	})
}
