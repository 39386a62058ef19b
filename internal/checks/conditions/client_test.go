package conditions

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

const (
	attempt = 5 * time.Second  // how long a client waits for one call; longer with slow disks
	maxWait = 30 * time.Second // how long a client repeats a call, unless the row states a time
	settle  = 3 * time.Second  // until healthy nodes have met each other
)

var errDown = errors.New("the node does not run")

// tiny is the size of a value without padding.
const tiny = 0

// call runs f with a context that is cancelled after d. A call that outlasts its context by far is a wrong result.
func (g *group) call(d time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- f(ctx) }()
	select {
	case err := <-result:
		return err
	case <-time.After(d + maxWait):
		g.trial.wrong("a call has not returned %v after the end of its context", maxWait)
		return ctx.Err()
	}
}

// ask is atLeader with the timeout of one attempt.
func (g *group) ask(n id, f func(context.Context, *node) error) error {
	return g.atLeader(n, func(at *node) error {
		return g.call(attempt+50*g.sync, func(ctx context.Context) error { return f(ctx, at) })
	})
}

// atLeader calls f at a node. If the error names another node, it calls f there.
func (g *group) atLeader(n id, f func(*node) error) error {
	at := func(n id) error {
		p := g.process(n)
		if p == nil {
			return errDown
		}
		return f(p.node)
	}
	err := at(n)
	if other, ok := errors.AsType[*coterie.NotLeaderError](err); ok && other.Leader != "" && !g.noRedirects {
		return at(other.Leader)
	}
	return err
}

// put tries one write of a new value at a node.
func (g *group) put(n id, key string, size int) error {
	value, acknowledge := g.history.beginWrite(n, key, g.name, size)
	err := g.ask(n, func(ctx context.Context, at *node) error { return at.write(ctx, key, value) })
	g.trial.print(fmt.Sprintf("write of %s=%s at %s/%s: %v", key, brief(value), g.name, n, err))
	if err == nil {
		acknowledge()
	}
	return err
}

// delete tries one delete at a node.
func (g *group) delete(n id, key string) error {
	value, acknowledge := g.history.beginWrite(n, key, tombstone, tiny)
	err := g.ask(n, func(ctx context.Context, at *node) error {
		if at.remove == nil {
			return at.write(ctx, key, value)
		}
		return at.remove(ctx, key)
	})
	g.trial.print(fmt.Sprintf("delete of %s at %s/%s: %v", key, g.name, n, err))
	if err == nil {
		acknowledge()
	}
	return err
}

// fetch reads keys at a node, and judges nothing.
func (g *group) fetch(n id, keys ...string) (map[string]string, error) {
	var all map[string]string
	if p := g.process(n); p != nil && p.node.list != nil && len(keys) > 1 && !g.bulky {
		err := g.ask(n, func(ctx context.Context, at *node) (err error) {
			all, err = at.list(ctx)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	view := map[string]string{}
	for _, key := range keys {
		value := all[key]
		if all == nil {
			err := g.ask(n, func(ctx context.Context, at *node) (err error) {
				value, err = at.read(ctx, key)
				return err
			})
			if err != nil {
				return view, err
			}
		}
		view[key] = strings.Clone(visible(value)) // the history must not keep a whole response in memory
	}
	return view, nil
}

// view reads keys at a node, and judges the values. If the package promises a write only in the end, a stale read is an error
// and no wrong result.
func (g *group) view(n id, keys ...string) (map[string]string, error) {
	began := g.history.now()
	view, err := g.fetch(n, keys...)
	for key, value := range view {
		fault := g.history.judge(key, value, began, g.has&(eventual|regular) == 0)
		if errors.Is(fault, errStale) && g.has&eventual != 0 {
			err = fault
		} else if fault != nil {
			g.trial.wrong("at %s/%s: %v", g.name, n, fault)
		}
	}
	return view, err
}

func (g *group) shows(n id, keys ...string) error { return second(g.view(n, keys...)) }

// inspect reads all keys once at each of the nodes. The reads may fail, but must not be wrong.
func (g *group) inspect(ids ...id) {
	each(ids, func(n id) error { return g.shows(n, g.history.keys()...) })
}

// retry repeats f until it returns nil, or the time is over.
func retry(limit time.Duration, f func() error) error {
	end := time.Now().Add(limit)
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		err := f()
		switch late := time.Since(end); {
		case err == nil && late > 0:
			return fmt.Errorf("success came %v too late", late)
		case err == nil || late+pause >= 0:
			return err
		}
		time.Sleep(pause)
	}
}

// each calls f for all nodes at once.
func each(ids []id, f func(id) error) error {
	errs := make([]error, len(ids))
	var all sync.WaitGroup
	for i, n := range ids {
		all.Go(func() {
			if err := f(n); err != nil {
				errs[i] = fmt.Errorf("at %s: %w", n, err)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
