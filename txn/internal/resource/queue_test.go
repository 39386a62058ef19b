package resource

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/txn"
)

// A call that blocks holds up those behind it for a moment only, whenever it comes. All are made once.
func TestBlockedCallDoesNotHoldUpOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		var made atomic.Int64
		c := &calls{serve: func(t Call) {
			if t.ID == "blocks" {
				<-gate
			}
			made.Add(1)
		}}
		total := int64(0)
		for range 3 {
			for i := range slowCalls + 100 { // more than get goroutines of their own after a call that blocked
				c.add(Call{ID: txn.ID(fmt.Sprint(i))})
			}
			synctest.Wait()
			total += slowCalls + 100
			require.Equal(t, total, made.Load())
			c.add(Call{ID: "blocks"})
			for range 100 {
				c.add(Call{ID: "behind"})
			}
			total += 100
			time.Sleep(2*timeout + 1)
			synctest.Wait()
			require.Equal(t, total, made.Load())
		}
		close(gate)
		c.wg.Wait()
		require.Equal(t, total+3, made.Load())
	})
}
