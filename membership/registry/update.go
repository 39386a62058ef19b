package registry

import (
	"context"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie/internal/errkind"
)

// update is a call of Update. The goroutine of the registration makes its write, because an Entry takes one call at a time.
type update struct {
	weight     float64
	attributes map[string]string
	result     chan error // has capacity 1
}

// Update replaces the weight and the attributes in place. The instance stays listed, and keeps its health and its Check. A
// weight of 0 stands for 1, as in [Instance]. To change only one of the two, take the other from [Registration.Instance].
//
// Update returns when the registry has stored the change. Its errors are:
//   - ErrInvalid or coterie.ErrTooLarge, as in Register.
//   - ErrRemoved or coterie.ErrClosed, if the registration has ended.
//   - The error of the registry, or of the context. The instance keeps its previous values.
//   - The error of the context with coterie.ErrUnknownOutcome. The write has begun, and may still succeed.
func (r *Registration) Update(ctx context.Context, weight float64, attributes map[string]string) error {
	in := r.stored()
	in.Weight, in.Attributes = weight, attributes
	in, err := in.prepared(r.registrar.options.MaxAttributeBytes)
	if err != nil {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	u := &update{in.Weight, in.Attributes, make(chan error, 1)}
	r.mu.Lock()
	r.updates = append(r.updates, u)
	if r.interrupt != nil {
		r.interrupt()
	}
	r.mu.Unlock()
	select {
	case err := <-u.result:
		return err
	case <-r.done:
		err = r.err
	case <-ctx.Done():
		err = ctx.Err()
	}
	switch {
	case r.withdraw(u):
		return err
	case len(u.result) > 0:
		return <-u.result
	}
	return fmt.Errorf("registry: update: %w", errkind.Unknown(err))
}

// withdraw drops an update, and reports whether its write had not begun.
func (r *Registration) withdraw(u *update) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	waiting := len(r.updates)
	r.updates = slices.DeleteFunc(r.updates, func(other *update) bool { return other == u })
	return len(r.updates) < waiting
}

// nextUpdate takes the oldest update, nil if there is none.
func (r *Registration) nextUpdate() *update {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.updates) == 0 {
		return nil
	}
	u := r.updates[0]
	r.updates = slices.Delete(r.updates, 0, 1)
	return u
}

// apply writes an update once, and returns the written instance. It does not try again: an update that the registry can never
// store would block the changes of health. After an error the caller must write the previous values.
func (r *Registration) apply(ctx context.Context, u *update) (in Instance, err error) {
	defer func() { u.result <- err }()
	limited, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	in = r.stored()
	in.Weight, in.Attributes = u.weight, u.attributes
	if ctx.Err() != nil {
		return in, errClosed
	}
	if err := r.entry.Write(limited, in); err != nil {
		return in, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.instance.Weight, r.instance.Attributes = u.weight, u.attributes
	return in, nil
}
