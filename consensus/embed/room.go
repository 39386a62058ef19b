package embed

import (
	"context"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	responseRoomBytes = 64 << 20
	// A reader that has lost its payload gets it again only below this size. The rest of the room is for new responses.
	reloadRoomBytes = responseRoomBytes * 3 / 4
	// A payload may be evicted when so much time has passed since its newest reader came, but only if other responses need the room.
	// Progress gives no more time, or else a few slow readers would block all others.
	stalledAfter = time.Second
	// A payload without readers stays for lingerTime. Otherwise each fast watcher would finish before the next one, and encode again.
	lingerTime = 2 * time.Second
)

// responseRoom bounds the memory of the large responses. Such a response passes three steps:
//  1. It waits for a turn, and then until the room is not full.
//  2. It reads the store, and finds or encodes its payload. Responses with equal content share one payload.
//  3. It gives the turn back, and sends the payload. So no turn ever waits for a reader.
//
// The size of a payload is known only in step 2, so each turn may overfill the room by one payload.
type responseRoom struct {
	turns   *semaphore.Weighted // half of the processors; the others remain for writes and small requests
	reloads *semaphore.Weighted // one evicted reader at a time competes with the new responses

	mu       sync.Mutex
	bytes    int // the payloads and the reservations
	payloads map[fingerprint]*payload
	freed    chan struct{} // closed when room may have become available; nil if nobody waits
}

// payload is the large part of one or more responses. responseRoom.mu guards its fields.
type payload struct {
	key       fingerprint
	encode    sync.Once
	data      []byte // nil until it is encoded, and after an eviction
	readers   int
	keepUntil time.Time   // see stalledAfter
	linger    *time.Timer // runs while there is no reader
}

func newResponseRoom() *responseRoom {
	turns := max(runtime.GOMAXPROCS(0)/2, 1)
	return &responseRoom{turns: semaphore.NewWeighted(int64(turns)), reloads: semaphore.NewWeighted(1), payloads: map[fingerprint]*payload{}}
}

// enter is step 1. After a success the caller must release one of the turns.
func (r *responseRoom) enter(ctx context.Context) error {
	if !r.turns.TryAcquire(1) { // Acquire would fail after the end of ctx, even if it need not wait
		if err := r.turns.Acquire(ctx, 1); err != nil {
			return err
		}
	}
	err := r.awaitRoom(ctx, responseRoomBytes)
	if err != nil {
		r.turns.Release(1)
	}
	return err
}

// awaitReload precedes step 1 of a reader whose payload was evicted. After a success the caller must call done after step 2.
func (r *responseRoom) awaitReload(ctx context.Context) (done func(), _ error) {
	if err := r.reloads.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	if err := r.awaitRoom(ctx, reloadRoomBytes); err != nil {
		r.reloads.Release(1)
		return nil, err
	}
	return func() { r.reloads.Release(1) }, nil
}

// awaitRoom returns nil when the room has fewer bytes than the limit.
func (r *responseRoom) awaitRoom(ctx context.Context, limit int) error {
	for {
		freed, retry := r.tryEnter(limit)
		if freed == nil {
			return nil
		}
		select {
		case <-freed:
		case <-time.After(retry):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tryEnter returns a nil channel if there is room. Otherwise it also returns the time until a payload may be evicted.
func (r *responseRoom) tryEnter(limit int) (freed <-chan struct{}, retry time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	retry = r.makeRoom(limit)
	if r.bytes < limit {
		return nil, 0
	}
	if r.freed == nil {
		r.freed = make(chan struct{})
	}
	return r.freed, retry
}

// makeRoom evicts payloads down to a limit: first the payloads without readers, and then the oldest.
func (r *responseRoom) makeRoom(limit int) (retry time.Duration) {
	for r.bytes >= limit {
		var victim *payload
		for _, p := range r.payloads {
			if p.data != nil && (victim == nil || p.keepUntil.Before(victim.keepUntil)) {
				victim = p
			}
		}
		if victim == nil {
			return stalledAfter
		}
		if left := time.Until(victim.keepUntil); left > 0 {
			return left
		}
		r.evict(victim)
	}
	return 0
}

// evict frees a payload at once, because its readers hold only a copy of their current chunk.
func (r *responseRoom) evict(p *payload) {
	delete(r.payloads, p.key)
	r.bytes -= len(p.data)
	p.data = nil
	r.wake()
}

func (r *responseRoom) wake() {
	if r.freed != nil {
		close(r.freed)
		r.freed = nil
	}
}

// reserve counts the size of a response that is not a payload. A negative size ends the reservation.
func (r *responseRoom) reserve(bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes += bytes
	r.wake()
}

// share is step 2. It calls encode only if the room lacks the payload. The caller must release the payload.
func (r *responseRoom) share(key fingerprint, encode func() []byte) *payload {
	p := r.acquire(key)
	p.encode.Do(func() {
		data := encode()
		r.mu.Lock()
		defer r.mu.Unlock()
		p.data = data
		p.keepUntil = time.Now().Add(stalledAfter)
		r.bytes += len(data)
	})
	return p
}

func (r *responseRoom) acquire(key fingerprint) *payload {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.payloads[key]
	if p == nil {
		p = &payload{key: key}
		r.payloads[key] = p
	}
	p.readers++
	p.keepUntil = time.Now().Add(stalledAfter)
	return p
}

func (r *responseRoom) release(p *payload) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.readers--; p.readers > 0 {
		return
	}
	p.keepUntil = time.Time{}
	r.wake()
	if p.linger != nil {
		p.linger.Reset(lingerTime)
		return
	}
	p.linger = time.AfterFunc(lingerTime, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if p.readers == 0 && p.data != nil {
			r.evict(p)
		}
	})
}

// rest returns a payload from an offset on. It reports false after an eviction. The caller must not keep the result while it blocks.
func (r *responseRoom) rest(p *payload, offset int) (_ []byte, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.data == nil {
		return nil, false
	}
	return p.data[offset:], true
}
