package jetstream

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie/consensus/mq"
)

const (
	// successorKey is in the metadata of a consumer that replaces a deleted consumer.
	successorKey = "coterie.successor"
	tombstoneTTL = 30 * 24 * time.Hour
)

// tokenBase returns the number that a token adds to the consumer's count of deliveries. Only a successor has a base.
// Its time of creation in nanoseconds lies above all tokens of the previous consumers.
func tokenBase(consumer *natsjs.ConsumerInfo) uint64 {
	if consumer.Config.Metadata[successorKey] == "" {
		return 0
	}
	return uint64(consumer.Created.UnixNano())
}

// needsSuccessor reports whether the consumer of a queue is a successor, or must be created as a successor.
func (p *provisioner) needsSuccessor(ctx context.Context, queue string) (bool, error) {
	switch consumer, err := p.consumerInfo(ctx, queue); {
	case err == nil:
		return tokenBase(consumer) > 0, nil
	case !errors.Is(err, mq.ErrNotFound):
		return false, err
	case p.before.index(queue) >= 0:
		return true, nil
	}
	_, err := p.lastMessage(ctx, p.historyName(), p.tombstoneSubject(queue))
	return err == nil, ignoreMissing(err)
}

func (b *Broker) tombstoneSubject(queue string) string { return b.historyName() + "." + digest(queue) }

// leaveTombstone notes that a name has belonged to a queue. The reply queues of mq.Request are too many, and get no tombstone.
func (b *Broker) leaveTombstone(ctx context.Context, e *entry) error {
	if e.Queue == nil || e.Queue.AtMostOnce && e.Queue.Lifetime > 0 {
		return nil
	}
	m := &nats.Msg{Subject: b.tombstoneSubject(e.Name), Header: nats.Header{}, Data: []byte{format}}
	expireAfter(m, tombstoneTTL)
	_, err := b.storeHistory(ctx, m)
	return err
}
