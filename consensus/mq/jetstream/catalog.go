package jetstream

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/topic"
)

const (
	format       = '1' // the first byte of the catalog, of a history and of the header of a message
	consumerName = "queue"
)

// catalog is one version of all declarations.
type catalog struct {
	created  time.Time // the creation of the stream, which an operator may delete
	sequence uint64
	entries  entries
	routes   topic.Tree[int] // indexes of entries
}

// entry is a queue or a log. Its exported fields are stored as JSON.
type entry struct {
	Name   string
	Queue  *mq.Queue `json:",omitempty"`
	Log    *mq.Log   `json:",omitempty"`
	Filter []byte
	Ends   time.Time `json:",omitzero"`
	// Ageless says that a message has outlasted Queue.TTL, so that the stream must have no MaxAge.
	Ageless bool `json:",omitzero"`

	keyless      atomic.Uint64 // counts messages without a key
	serverLimits atomic.Bool   // a publisher has seen that the stream has the limits of the queue
}

func (e *entry) subscription() ([]string, *mq.Filter) {
	if e.Log != nil {
		return e.Log.Topics, &e.Log.Filter
	}
	return e.Queue.Topics, &e.Queue.Filter
}

func (e *entry) partitions() int {
	if e.Log != nil {
		return max(e.Log.Partitions, 1)
	}
	return 1
}

func (e *entry) limited() bool {
	return e.Queue != nil && (e.Queue.MaxMessages > 0 || e.Queue.MaxBytes > 0)
}

func (e *entry) over() bool { return !e.Ends.IsZero() && time.Now().After(e.Ends) }

// entries are in the order of their first declarations.
type entries []*entry

func (all entries) index(name string) int {
	return slices.IndexFunc(all, func(e *entry) bool { return e.Name == name })
}

// put adds an entry, or replaces the entry of its name.
func (all entries) put(e *entry) entries {
	if i := all.index(e.Name); i >= 0 {
		return slices.Replace(all, i, i+1, e)
	}
	return append(all, e)
}

func (all entries) takesDeadLetters(name string) bool {
	return slices.ContainsFunc(all, func(e *entry) bool { return e.Queue != nil && e.Queue.DeadLetter == name })
}

func (b *Broker) catalogName() string { return b.cfg.Prefix + "_declarations" }

// streamName hashes the name, because the name of a stream allows fewer characters. The stream's description has the name.
func (b *Broker) streamName(name string, partition int) string {
	return fmt.Sprintf("%s_%s_%d", b.cfg.Prefix, digest(name), partition)
}

func digest(s string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(s))) }

func checkFormat(data, what string) error {
	if data == "" || data[0] < format {
		return fmt.Errorf("jetstream: the %s was not written by this package", what)
	}
	if data[0] > format {
		return &coterie.FormatError{What: "jetstream " + what, Got: data[0], Max: format}
	}
	return nil
}

func (all entries) encode() ([]byte, error) {
	stored := make(entries, len(all))
	for i, e := range all {
		// The format has the filter in entry.Filter only.
		plain := &entry{Name: e.Name, Filter: e.Filter, Ends: e.Ends, Ageless: e.Ageless}
		if e.Log != nil {
			plain.Log = new(*e.Log)
		} else {
			plain.Queue = new(*e.Queue)
		}
		_, filter := plain.subscription()
		*filter, stored[i] = mq.Filter{}, plain
	}
	data, err := json.Marshal(stored)
	return append([]byte{format}, data...), err
}

func decodeCatalog(data []byte) (*catalog, error) {
	if err := checkFormat(string(data), "catalog"); err != nil {
		return nil, err
	}
	c := new(catalog)
	if err := json.Unmarshal(data[1:], &c.entries); err != nil {
		return nil, fmt.Errorf("jetstream: catalog: %w", err)
	}
	for i, e := range c.entries {
		if e == nil || (e.Queue == nil) == (e.Log == nil) {
			return nil, fmt.Errorf("jetstream: entry %d of the catalog must be a queue or a log", i)
		}
		patterns, filter := e.subscription()
		if err := filter.UnmarshalBinary(e.Filter); err != nil {
			return nil, err
		}
		for _, pattern := range patterns {
			c.routes.Add(pattern, i)
		}
	}
	return c, nil
}

// catalog returns the newest declarations.
func (b *Broker) catalog(ctx context.Context) (*catalog, error) {
	info, err := b.streamInfo(ctx, b.catalogName())
	if err != nil {
		return nil, err
	}
	old := b.cached.Load()
	if old.sequence == info.State.LastSeq && old.created.Equal(info.Created) {
		return old, nil
	}
	if info.State.Msgs == 0 { // The stream is new, or an operator has purged it.
		return &catalog{sequence: info.State.LastSeq}, nil
	}
	m, err := b.lastMessage(ctx, b.catalogName(), b.catalogName())
	if err != nil {
		return nil, err
	}
	c, err := decodeCatalog(m.Data)
	if err != nil {
		return nil, err
	}
	c.created, c.sequence = info.Created, m.Sequence
	c.keepTurns(old)
	b.cached.Store(c)
	return c, nil
}

// keepTurns lets the partitions of each log go on taking turns, however often the catalog changes.
func (c *catalog) keepTurns(old *catalog) {
	turns := map[string]uint64{}
	for _, e := range old.entries {
		turns[e.Name] = e.keyless.Load()
	}
	for _, e := range c.entries {
		e.keyless.Store(turns[e.Name])
	}
}

func (c *catalog) find(name string) (*entry, error) {
	if i := c.entries.index(name); i >= 0 && !c.entries[i].over() {
		return c.entries[i], nil
	}
	return nil, notDeclared(name)
}

func notDeclared(name string) error {
	if err := topic.Check(name, false); err != nil {
		return invalid("name %.64q %v", name, err)
	}
	return fmt.Errorf("%w: %q is not declared", mq.ErrNotFound, name)
}

func (b *Broker) find(ctx context.Context, name string) (*entry, error) {
	c, err := b.catalog(ctx)
	if err != nil {
		return nil, err
	}
	return c.find(name)
}

// update changes the catalog by compare-and-swap. It also removes the queues whose Lifetime is over.
func (b *Broker) update(ctx context.Context, change func(entries) (entries, error)) error {
	for earlier := 0; ; earlier++ {
		c, err := b.catalog(ctx)
		if errors.Is(err, natsjs.ErrStreamNotFound) { // An operator has deleted the stream.
			c, err = new(catalog), b.createCatalog(ctx)
		}
		if err != nil {
			return err
		}
		var all entries
		for _, e := range c.entries {
			if !e.over() {
				all = append(all, e)
			} else if _, err := b.deleteStreams(ctx, e); err != nil {
				return err
			}
		}
		if all, err = change(all); err != nil {
			return err
		}
		data, err := all.encode()
		if err != nil {
			return err
		}
		m := &nats.Msg{Subject: b.catalogName(), Header: nats.Header{}, Data: data}
		expectLast(m, c.sequence)
		if err = b.store(ctx, m); errors.Is(err, coterie.ErrOverloaded) && b.hasCatalog(ctx, c.sequence, data) {
			return nil // A consumer that declares its queue at each start must be able to empty a full server.
		} else if !errors.Is(err, mq.ErrConflict) {
			return err
		}
		_ = pauses().Wait(ctx, earlier) // the next request reports the end of ctx
	}
}

// hasCatalog reports whether the newest catalog has this sequence and these bytes.
func (b *Broker) hasCatalog(ctx context.Context, sequence uint64, data []byte) bool {
	m, err := b.lastMessage(ctx, b.catalogName(), b.catalogName())
	return err == nil && m.Sequence == sequence && bytes.Equal(m.Data, data)
}

// expectLast makes the server reject the message with mq.ErrConflict, unless its stream ends at the sequence.
func expectLast(m *nats.Msg, sequence uint64) {
	m.Header.Set(natsjs.ExpectedLastSeqHeader, strconv.FormatUint(sequence, 10))
}
