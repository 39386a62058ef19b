package mq

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// stuckAtA serves HTTP without a network. Host a gives its status and answers no read.
type stuckAtA struct{ http.Handler }

func (h stuckAtA) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == "a" && r.URL.Path == "/read" {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

func TestTakeLeavesAStuckReplica(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		c.publish(Message{Topic: "q"})
		remote := must(consensus.Dial(c.ctx, consensus.ClientConfig{
			Addrs: map[coterie.NodeID]string{"a": "http://a", "b": "http://b"},
			HTTP:  &http.Client{Transport: stuckAtA{consensus.Handler(Watchable(c.node, c.store))}},
		}))
		defer remote.Close()
		begun := time.Now()
		c.Len(must(must(NewClient(ClientConfig{Replica: remote})).Take(c.ctx, Take{Queue: "q", Wait: time.Minute})), 1)
		c.InDelta(2, time.Since(begun).Seconds(), 0.1)
	})
}

// losesResults is a Broker whose deliveries are too large for the connection.
type losesResults struct{ Broker }

func (b losesResults) Take(ctx context.Context, t Take) ([]Delivery, error) {
	_, _ = b.Broker.Take(ctx, t)
	return nil, consensus.ErrResultTooLarge
}

// Further tries would use up the attempts of the messages.
func TestWorkEndsAtAResultThatIsTooLarge(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		c.publish(Message{Topic: "q"})
		err := Work(c.ctx, losesResults{c.Client}, "q", 1, func(context.Context, Delivery) error { return nil })
		c.ErrorIs(err, consensus.ErrResultTooLarge)
		c.NoError(c.ctx.Err())
	})
}
