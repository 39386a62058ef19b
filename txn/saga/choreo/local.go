package choreo

import (
	"context"
	"fmt"
	"strings"

	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/txn/saga"
)

// local is one local transaction of a service. Its keys are relative to the prefix of the service.
type local[T Tx] struct {
	*Service[T]
	call         context.Context
	tx           T
	destinations map[string][]string   // have stored messages; with the keys of the new messages
	ended        string                // the ID of a saga that has ended
	watched      *notice.Call[subject] // the innermost callback in progress
}

// update runs f in a local transaction. It wakes the goroutines even after an error, because the outcome may be unknown.
func (s *Service[T]) update(ctx context.Context, f func(*local[T]) error) error {
	if s.ctx.Err() != nil {
		return errClosed
	}
	l := &local[T]{Service: s, call: ctx, destinations: map[string][]string{}}
	defer l.wake()
	l.watchUpdate()
	defer func() { l.watched.End() }()
	return s.cfg.Update(ctx, func(tx T) error {
		l.tx = tx
		err := catch.Call(func() error { return f(l) }) // the event would stop the process again after each restart
		if p, ok := catch.Panicked(err); ok {
			return fmt.Errorf("choreo: a step panicked: %v\n%s", p.Value, p.Stack)
		}
		return err
	})
}

func (l *local[T]) watchUpdate() {
	l.watched = l.overdue.Begin("Update", subject{service: l.cfg.Name}, notice.TimeLeft(l.call))
}

// watchStep watches a step in place of the Update around it, so that a step that hangs causes one warning.
func (l *local[T]) watchStep(callback string, m message) {
	l.watched.End()
	l.watched = l.overdue.Begin(callback, subject{service: l.cfg.Name, saga: m.saga, event: m.name}, notice.TimeLeft(l.call))
}

// endStep returns to the watch of the Update.
func (l *local[T]) endStep() {
	l.watched.End()
	l.watchUpdate()
}

func (l *local[T]) get(key string) ([]byte, bool, error) { return l.tx.Get(l.call, l.prefix+key) }
func (l *local[T]) put(key string, value []byte) error   { return l.tx.Put(l.call, l.prefix+key, value) }

func (l *local[T]) load(key string) (m message, found bool, err error) {
	data, found, err := l.get(key)
	if found && err == nil {
		m, err = decodeMessage(data)
	}
	return m, found, err
}

type entry struct {
	key   string
	value []byte
}

// list returns up to limit entries below a directory, from a key on. The directory ends with a slash.
func (l *local[T]) list(directory, from string, limit int) (found []entry, err error) {
	entries, err := l.tx.Scan(l.call, l.prefix+max(directory, from), l.prefix+after(directory))
	if err != nil {
		return nil, err
	}
	for key, value := range entries {
		if found = append(found, entry{key[len(l.prefix):], value}); len(found) == limit {
			break
		}
	}
	return found, nil
}

// getAll returns the entries of the keys that exist.
func (l *local[T]) getAll(keys []string) (entries []entry, _ error) {
	for _, key := range keys {
		value, found, err := l.get(key)
		if err != nil {
			return nil, err
		}
		if found {
			entries = append(entries, entry{key, value})
		}
	}
	return entries, nil
}

// after returns the first key above all keys of a directory.
func after(directory string) string { return strings.TrimSuffix(directory, "/") + "0" }

func (l *local[T]) remove(entries []entry) error {
	for _, e := range entries {
		if err := l.tx.Delete(l.call, l.prefix+e.key); err != nil {
			return err
		}
	}
	return nil
}

// marks is the saga.Store of one saga.
type marks struct {
	tx     Tx
	prefix string
}

func (m marks) Insert(ctx context.Context, key string) (bool, error) {
	if _, found, err := m.tx.Get(ctx, m.prefix+key); found || err != nil {
		return false, err
	}
	return true, m.tx.Put(ctx, m.prefix+key, []byte{format})
}

// once guards the step of a message, or its compensation.
func (l *local[T]) once(m message, undo bool, f func(saga.Call) error) error {
	call := saga.Call{Saga: m.saga, Step: fmt.Sprintf("%s/%x", m.starter, m.path), Undo: undo, Input: m.data}
	return saga.Once(l.call, marks{l.tx, l.prefix + m.prefix() + "once/"}, call, func(context.Context) error { return f(call) })
}
