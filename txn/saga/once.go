package saga

import (
	"context"
	"fmt"
	"slices"
)

// Store is the place where Once keeps its marks: a table with a unique key, in the same database as the guarded work.
type Store interface {
	// Insert adds a key, within the same local transaction as the work, and reports whether the key was new. A rollback
	// must remove the key.
	Insert(ctx context.Context, key string) (inserted bool, err error)
}

// Once calls f at the service that executes a step or a compensation, unless the call must have no effect. It protects
// against three faults of repeated and late calls:
//
//   - Idempotence: a step or a compensation that has happened does not happen again.
//   - Null compensation: a compensation whose step never arrived does nothing.
//   - Hanging: a step that arrives after its compensation does nothing.
//
// Call Once within a local transaction of the store. The caller commits the transaction if Once returns nil, and rolls
// it back otherwise. Once returns the error of f. The transactions of one step and its compensation must be
// serializable. A unique key makes them so. Once is safe for concurrent use if the Store is.
func Once(ctx context.Context, store Store, call Call, f func(context.Context) error) error {
	// The compensation also inserts the mark of the step. If the mark is new, the step has not happened, and a later
	// step finds the mark and does nothing.
	first, err := store.Insert(ctx, call.key(false))
	if err != nil {
		return err
	}
	if !call.Undo {
		if !first {
			return nil
		}
		return f(ctx)
	}
	fresh, err := store.Insert(ctx, call.key(true))
	if err != nil || first || !fresh {
		return err
	}
	return f(ctx)
}

// ResultStore is a Store that keeps a result with each mark.
type ResultStore interface {
	Store // the keys of the methods below are the keys passed to Insert
	// SetResult notes the result of a key, within the same local transaction as Insert.
	SetResult(ctx context.Context, key string, result []byte) error
	// Result returns the noted result of a key, empty if there is none.
	Result(ctx context.Context, key string) ([]byte, error)
}

// OnceResult is Once for a step with a result, which f returns. The store keeps the result with the mark, in the same
// local transaction. A step that is repeated after a crash returns the first result, for example the number of the
// booking that the compensation must cancel. The caller must not change the result.
//
// A step that arrives after its compensation does nothing, and has an empty result. OnceResult can guard a compensation
// too.
func OnceResult(ctx context.Context, store ResultStore, call Call, f func(context.Context) ([]byte, error)) ([]byte, error) {
	var result []byte
	happened := false
	err := Once(ctx, store, call, func(ctx context.Context) (err error) {
		happened = true
		result, err = f(ctx)
		if err != nil {
			return err
		}
		return store.SetResult(ctx, call.Key(), slices.Clip(slices.Clone(result))) // a store in memory may keep it
	})
	if err != nil {
		return nil, err
	}
	if !happened {
		result, err = store.Result(ctx, call.Key())
		if err != nil {
			return nil, fmt.Errorf("saga: result of %s: %w", call.Key(), err)
		}
	}
	return result, nil
}
