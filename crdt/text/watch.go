package text

import (
	"errors"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
)

var errHalfDone = errors.New("text: an operation is half done; encode the text at its last change, or outside the watcher")

// Change is one change of the visible text, in the form that an editor needs: at position Pos, replace Deleted
// characters by Inserted. Apply changes in order: each position refers to the text after the previous changes.
type Change struct {
	Pos      int
	Deleted  int
	Inserted string
	By       coterie.NodeID // the replica that made it
	Remote   bool           // it arrived through Merge
}

// Watch calls f with every change, after the change is made and before the call that makes it returns. Call cancel to
// end the notifications.
//
// The function f may read the text, which shows this change and no later one. It must not change the text.
//
// One operation may make several changes: a remote deletion, an undo, or the merge of a Delta from Since. Before its last change:
//   - Since gives an empty Delta for a replica that lacks only this operation, and an error for other replicas.
//   - The encoding gives an error. Ignore these errors, because f is called again.
//   - Clone gives a damaged copy. So call it in f only after the encoding has succeeded.
//
// If f panics, the call still makes all its changes, and every watcher gets them. Then the panic reaches the caller.
// Other replicas get the lost Delta through Since.
func (t *Text) Watch(f func(Change)) (cancel func()) {
	w := &f
	t.watchers = append(t.watchers, w)
	return func() {
		t.watchers = slices.DeleteFunc(slices.Clone(t.watchers), func(x *func(Change)) bool { return x == w })
	}
}

// notifier delays each change within an operation until the next change begins or the operation ends. So the watchers
// get the last change when the text is whole.
type notifier struct {
	delayed  Change // zero if there is none
	halfDone bool   // the watchers run within an operation

	holdsPanic bool // between holdPanic and releasePanic
	panicked   *catch.PanicError
}

// beginChange must precede each change within an operation. The caller then stores that change in t.delayed.
func (t *Text) beginChange() {
	t.halfDone = true
	t.notifyDelayed()
	t.halfDone = false
}

// notifyDelayed must follow each operation.
func (t *Text) notifyDelayed() {
	if c := t.delayed; c.Deleted > 0 || c.Inserted != "" {
		t.delayed = Change{}
		t.notify(c)
	}
}

// notify calls every watcher, also after the panic of one.
func (t *Text) notify(c Change) {
	for _, f := range t.watchers {
		err := catch.Call(func() error { (*f)(c); return nil })
		if t.panicked == nil {
			t.panicked, _ = catch.Panicked(err)
		}
	}
	if !t.holdsPanic {
		t.releasePanic()
	}
}

// holdPanic keeps the first panic of a watcher back until releasePanic. It is for calls that have work left after a change.
func (t *Text) holdPanic() { t.holdsPanic = true }

func (t *Text) releasePanic() {
	t.holdsPanic = false
	if p := t.panicked; p != nil {
		t.panicked = nil
		p.Resume()
	}
}
