package sharded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/wire"
)

// ErrList is returned when the stored list of primaries is missing, is unreadable, or was made with another Config.Locator.
// Correct Config.Prefix or Config.Locator.
var ErrList = errors.New("sharded: unusable list of primaries")

const (
	format       = 1
	tokenBits    = 48
	maxEpoch     = 1<<(64-tokenBits) - 1
	maxPrimaries = 1024
	sampleNames  = 256
)

// list is the stored list of primaries: format | epoch | sample | count | names.
type list struct {
	epoch     uint64 // counts the lists, from 1
	sample    uint64 // a hash of the primaries of some fixed names
	primaries []string

	revision uint64 // the revision of the list's key; not encoded
}

func (l list) encode() []byte {
	b := wire.AppendUvarint(wire.AppendUvarint([]byte{format}, l.epoch), l.sample)
	b = wire.AppendUvarint(b, uint64(len(l.primaries)))
	for _, name := range l.primaries {
		b = wire.AppendString(b, name)
	}
	return b
}

func decodeList(value []byte) (list, error) {
	r := wire.NewReader(value)
	f, err := r.Format(format, "list of primaries")
	if err != nil {
		return list{}, err
	}
	l := list{epoch: r.Uvarint(), sample: r.Uvarint()}
	n := r.Uvarint()
	if l.epoch == 0 || l.epoch > maxEpoch || n == 0 || n > maxPrimaries {
		r.Fail("format %d, epoch %d, %d primaries", f, l.epoch, n)
	}
	for range min(n, maxPrimaries) {
		l.primaries = append(l.primaries, r.String())
	}
	return l, r.Done()
}

func samplePlacement(locator hashring.Locator[string]) (sum uint64) {
	for i := range sampleNames {
		sum = 31*sum + hashring.Hash(locator.Locate(strconv.Itoa(i)))
	}
	return sum
}

func (c *Client) listKey() string { return c.cfg.Prefix + "primaries" }

func (c *Client) readList(ctx context.Context) (list, error) {
	stored, err := c.cfg.Store.Get(ctx, c.listKey())
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		return list{}, err
	}
	var l list
	if err == nil {
		l, err = decodeList(stored.Value)
	}
	if err != nil {
		return list{}, fmt.Errorf("%w: key %q: %w", ErrList, c.listKey(), err)
	}
	l.revision = stored.Mod
	return l, nil
}

func (c *Client) createList(ctx context.Context) error {
	if _, err := c.readList(ctx); !errors.Is(err, kv.ErrNotFound) {
		return err
	}
	if _, err := c.replaceList(ctx, list{}, c.cfg.Primaries); err != nil {
		return fmt.Errorf("sharded: Config.Primaries: %w", err)
	}
	return nil
}

// replaceList writes the successor of old. It reports false if another Client was faster.
func (c *Client) replaceList(ctx context.Context, old list, primaries []string) (bool, error) {
	if len(primaries) == 0 || len(primaries) > maxPrimaries {
		return false, fmt.Errorf("%d primaries are not within 1 and %d", len(primaries), maxPrimaries)
	}
	if old.epoch == maxEpoch {
		return false, fmt.Errorf("the list has reached its limit of %d changes", maxEpoch)
	}
	for _, name := range primaries {
		if _, err := c.cfg.Locker(name); err != nil {
			return false, fmt.Errorf("primary %q: %w", name, err)
		}
	}
	locator, err := c.cfg.Locator(primaries)
	if err != nil {
		return false, err
	}
	next := list{epoch: old.epoch + 1, sample: samplePlacement(locator), primaries: primaries}
	result, err := c.cfg.Store.Txn(ctx, kv.Txn{
		If:   []kv.Compare{kv.Unchanged(c.listKey(), old.revision)},
		Then: []kv.Op{kv.Put{Key: c.listKey(), Value: next.encode()}},
	})
	return result.Succeeded, err
}

// Primaries returns the list of primaries from the store.
func (c *Client) Primaries(ctx context.Context) ([]string, error) {
	l, err := c.readList(ctx)
	return l.primaries, err
}

// SetPrimaries replaces the list of primaries for all Clients. It rejects a primary that Config.Locker does not know.
// It returns when the list is stored. Keep a removed primary running until its holders have finished.
func (c *Client) SetPrimaries(ctx context.Context, primaries ...string) error {
	for done := false; !done; {
		old, err := c.readList(ctx)
		if err != nil || slices.Equal(old.primaries, primaries) {
			return err
		}
		if done, err = c.replaceList(ctx, old, primaries); err != nil {
			return fmt.Errorf("sharded: SetPrimaries: %w", err)
		}
	}
	return nil
}
