package registry

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
)

// publish changes this member's metadata. The function edit runs under mu. After an error nothing has changed.
func (g *Gossip) publish(ctx context.Context, edit func(*metadata) error) error {
	select {
	case g.writing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-g.writing }()
	next, err := g.edited(edit)
	if err != nil {
		return err
	}
	encoded := next.encode()
	if len(encoded) > maxMetadata {
		return fmt.Errorf("registry: this member's instances have %d bytes, at most %d: %w", len(encoded), maxMetadata, coterie.ErrTooLarge)
	}
	if err := g.group.Update(ctx, encoded); err != nil {
		return fmt.Errorf("registry: %w", err)
	}
	g.published = next
	// This member reads its own write without waiting for the event. A Group does not say which member is the local one.
	for _, m := range g.group.Members() {
		if bytes.Equal(m.Meta, encoded) {
			g.observe(membership.Event[[]byte]{Member: m})
		}
	}
	return nil
}

// edited returns a changed copy of the metadata. The function edit sees only the tombstones of known registrations.
func (g *Gossip) edited(edit func(*metadata) error) (metadata, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return metadata{}, errClosed
	}
	next := metadata{slices.Clone(g.published.records), slices.Clone(g.published.tombstones)}
	next.tombstones = slices.DeleteFunc(next.tombstones, func(token uint64) bool { return g.claims[token] == nil })
	if err := edit(&next); err != nil {
		return metadata{}, err
	}
	g.addRemembered(&next)
	return next, nil
}

// remove adds tombstones for the claims that are not yet removed. It reports whether there were any.
func (m *metadata) remove(claims []*claim) (found bool) {
	for _, c := range claims {
		if !c.removed {
			m.tombstones, found = append(m.tombstones, c.token), true
		}
	}
	return found
}

// gossipEntry is the Entry of one registration in this member's metadata.
type gossipEntry struct {
	gossip      *Gossip
	token, rank uint64
	ctx         context.Context // ends with ErrRemoved or errClosed
	end         context.CancelCauseFunc
}

func (e *gossipEntry) Write(ctx context.Context, in Instance) error {
	encoded, _ := in.MarshalBinary()
	return e.gossip.publish(ctx, func(m *metadata) error {
		if e.rank == 0 {
			e.rank, e.gossip.own[e.token] = uint64(max(time.Now().UnixMilli(), 1)), e
			m.remove(e.gossip.claimsOf(in.Service, in.ID))
		}
		m.records = append(slices.DeleteFunc(m.records, e.owns), record{e.token, e.rank, string(encoded)})
		return context.Cause(e.ctx)
	})
}

func (e *gossipEntry) owns(r record) bool { return r.token == e.token }

func (e *gossipEntry) Wait(ctx context.Context) {
	select {
	case <-e.ctx.Done():
	case <-ctx.Done():
	}
}

func (e *gossipEntry) Delete(ctx context.Context) error {
	return e.gossip.publish(ctx, func(m *metadata) error {
		delete(e.gossip.own, e.token)
		m.records = slices.DeleteFunc(m.records, e.owns)
		return nil
	})
}
