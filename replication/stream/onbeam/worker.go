package onbeam

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/apache/beam/sdks/v2/go/pkg/beam"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/core/graph/window"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/log"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/stream"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

// step is a function that runs on the workers. Keys and values travel as bytes, because Beam's coders omit unexported fields.
type step[T any, K comparable, A any] struct {
	Name string
	t    *Transform[T, K, A]
}

type (
	keyFn[T any, K comparable, A any]     step[T, K, A]
	combineFn[T any, K comparable, A any] step[T, K, A]
	foldFn[T any, K comparable, A any]    step[T, K, A]
	paneFn[T any, K comparable, A any]    step[T, K, A]
)

func (f *keyFn[T, K, A]) Setup() error     { return lookUp(f.Name, &f.t) }
func (f *combineFn[T, K, A]) Setup() error { return lookUp(f.Name, &f.t) }
func (f *foldFn[T, K, A]) Setup() error    { return lookUp(f.Name, &f.t) }
func (f *paneFn[T, K, A]) Setup() error    { return lookUp(f.Name, &f.t) }

func lookUp[V any](key any, into *V) error {
	var ok bool
	found, _ := registry.Load(key)
	if *into, ok = found.(V); !ok {
		return fmt.Errorf("onbeam: this worker has not called Register for %v", key)
	}
	return nil
}

func encode[V any](c *codec.Codec[V], value V) ([]byte, error) {
	var w codec.Writer
	c.Write(&w, &value)
	return w.Bytes, w.Err
}

func decode[V any](c *codec.Codec[V], data []byte) (value V, err error) {
	r := wire.NewReader(data)
	c.Read(&r, &value)
	return value, r.Done()
}

func (f *keyFn[T, K, A]) ProcessElement(
	ctx context.Context, stamp beam.EventTime, event T, emit func(beam.EventTime, []byte, []byte), timeless func(T),
) error {
	w := &f.t.window
	at := w.Time(event)
	if year := at.UTC().Year(); year < 1970 || year >= 2100 {
		timeless(event)
		return nil
	}
	// The source promises only that its watermark has not passed the stamp. An earlier time is safe while its windows last
	// beyond the stamp. Other events still go on, because they count if the watermark is further back, as in bounded input.
	if stamp.Milliseconds() >= f.t.expiry(at.UnixMilli()) {
		beam.NewCounter("onbeam", f.Name+".behind").Inc(ctx, 1)
		if f.t.warned.Due("behind") {
			log.Warnf(ctx, "onbeam: %q: the runner may drop an event of %v with the timestamp %v; let the source stamp Window.Time, or raise Wait",
				f.Name, at, stamp.ToTime())
		}
	}
	key, err := encode(f.t.keys, w.Key(event))
	var value []byte
	switch {
	case err != nil:
	case w.Combine != nil:
		value, err = encode(f.t.values, w.Add(*new(A), event))
	default:
		value, err = encode(f.t.events, event)
	}
	if err == nil {
		emit(beam.EventTime(at.UnixMilli()), key, value)
	}
	return err
}

// expiry returns the watermark at which the runner closes the first window of an event. Both times are Unix milliseconds.
func (t *Transform[T, K, A]) expiry(at int64) int64 {
	a, lateness := t.window.Assign, (t.window.Wait + t.window.Revise).Milliseconds()
	if a.Gap != 0 {
		return at + a.Gap.Milliseconds() + lateness
	}
	slide := a.Slide.Milliseconds()
	lastEnd := at - at%slide + a.Size.Milliseconds()
	earlierWindows := (lastEnd - at - 1) / slide
	return lastEnd - earlierWindows*slide + lateness
}

// MergeAccumulators takes no bytes for no value, because the zero value need not be neutral for Combine.
func (f *combineFn[T, K, A]) MergeAccumulators(a, b []byte) ([]byte, error) {
	if len(a) == 0 || len(b) == 0 {
		return append(a, b...), nil
	}
	first, errFirst := decode(f.t.values, a)
	second, errSecond := decode(f.t.values, b)
	if err := errors.Join(errFirst, errSecond); err != nil {
		return nil, err
	}
	return encode(f.t.values, f.t.window.Combine(first, second))
}

func (f *foldFn[T, K, A]) ProcessElement(key []byte, next func(*[]byte) bool) (_, data []byte, err error) {
	var value A
	for next(&data) {
		event, err := decode(f.t.events, data)
		if err != nil {
			return nil, nil, err
		}
		value = f.t.window.Add(value, event)
	}
	data, err = encode(f.t.values, value)
	return key, data, err
}

func (f *paneFn[T, K, A]) ProcessElement(w beam.Window, key, value []byte) (pane stream.Pane[K, A], err error) {
	span := w.(window.IntervalWindow)
	pane.Start, pane.End = span.Start.ToTime().UTC(), span.End.ToTime().UTC()
	if pane.Key, err = decode(f.t.keys, key); err == nil {
		pane.Value, err = decode(f.t.values, value)
	}
	return pane, err
}

// paneCoder is a Transform of any type. Beam finds a coder by the name of its function, so that function cannot be generic.
type paneCoder interface {
	encode(pane any) ([]byte, error)
	decode(data []byte) (any, error)
}

func (t *Transform[T, K, A]) encode(pane any) ([]byte, error) {
	return encode(t.panes, pane.(stream.Pane[K, A]))
}
func (t *Transform[T, K, A]) decode(data []byte) (any, error) { return decode(t.panes, data) }

func encodePane(t reflect.Type, pane beam.T) ([]byte, error) {
	var c paneCoder
	if err := lookUp(t, &c); err != nil {
		return nil, err
	}
	return c.encode(pane)
}

func decodePane(t reflect.Type, data []byte) (beam.T, error) {
	var c paneCoder
	if err := lookUp(t, &c); err != nil {
		return nil, err
	}
	return c.decode(data)
}
