package resource

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn"
)

// The model gives each call a goroutine of its own. The queue may add a delay, which is bounded for each call ahead.
func TestQueuesAgreeWithAGoroutineForEachCall(t *testing.T) {
	testsize.Checks(t, 50, 10000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			var started results
			var model []Call
			takes := map[Method]time.Duration{Prepare: 0, Commit: timeout * 3 / 4, Abort: time.Hour}
			c := &calls{serve: func(call Call) { started.add(call); time.Sleep(takes[call.Method]) }}
			defer c.wg.Wait()
			t.Repeat(map[string]func(*rapid.T){
				"add": func(t *rapid.T) {
					call := Call{ID: txn.ID(fmt.Sprint(len(model))), Method: rapid.SampledFrom([]Method{Prepare, Commit, Abort}).Draw(t, "method")}
					c.add(call)
					model = append(model, call)
				},
				"sleep": func(*rapid.T) { time.Sleep(timeout / 2) },
				"take": func(t *rapid.T) {
					time.Sleep(time.Duration(len(model)+2) * timeout)
					require.ElementsMatch(t, model, started.take())
					model = nil
				},
			})
		})
	})
}
