package percolator

import (
	"context"
	"errors"

	"github.com/coterie-go/coterie/consensus/kv"
)

// KV returns a [Store] on the keys of a consensus/kv cluster that begin with prefix.
func KV(client *kv.Client, prefix string) Store { return kvStore{client, prefix} }

type kvStore struct {
	client *kv.Client
	prefix string
}

func (s kvStore) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	found, err := s.client.Get(ctx, s.prefix+key)
	if errors.Is(err, kv.ErrNotFound) {
		return nil, 0, nil
	}
	return found.Value, found.Mod, err
}

func (s kvStore) Swap(ctx context.Context, key string, version uint64, value []byte) (bool, error) {
	key = s.prefix + key
	result, err := s.client.Txn(ctx, kv.Txn{
		If:   []kv.Compare{kv.Unchanged(key, version)},
		Then: []kv.Op{kv.Put{Key: key, Value: value}},
	})
	return result.Succeeded, err
}

// Scan reads each page at the newest revision, because a long scan would outlast the history of one revision.
func (s kvStore) Scan(ctx context.Context, prefix string, f func(key string, value []byte) error) error {
	for span := kv.Prefix(s.prefix + prefix); ; {
		page, _, err := s.client.Range(ctx, kv.Get{Span: span})
		if err != nil {
			return err
		}
		for _, found := range page.KVs {
			if err := f(found.Key[len(s.prefix):], found.Value); err != nil {
				return err
			}
			span.From = kv.Key(found.Key).To
		}
		if !page.More {
			return nil
		}
	}
}
