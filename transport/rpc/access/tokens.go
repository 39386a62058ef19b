package access

import (
	"hash/maphash"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/deadline"
)

// tokens remembers verified tokens. It evicts at random, so a hit writes nothing.
type tokens struct {
	seed     maphash.Seed
	maxBytes int

	mu    sync.RWMutex         // guards the fields below
	known map[uint64]*verified // by a seeded hash, so that the time of a comparison reveals nothing about another token
	bytes int
}

type verified struct {
	token  string
	caller Caller
	until  time.Time // when Verify must see the token again
}

// size estimates the bytes of heap.
func (v *verified) size() int {
	n := 192 + len(v.token) + len(v.caller.Name)
	for _, role := range v.caller.Roles {
		n += 32 + len(role)
	}
	for key, value := range v.caller.Attributes {
		n += len(key) + len(value)
	}
	if v.caller.Attributes != nil {
		n += 256 + 80*len(v.caller.Attributes)
	}
	return n
}

func (t *tokens) find(token string) *Caller {
	if v := t.lookUp(token); v != nil {
		return &v.caller
	}
	return nil
}

// timeLeft returns the time until Verify must see a token again.
func (t *tokens) timeLeft(token string) time.Duration {
	if v := t.lookUp(token); v != nil {
		return time.Until(v.until)
	}
	return 0
}

func (t *tokens) lookUp(token string) *verified {
	hash, now := maphash.String(t.seed, token), time.Now()
	t.mu.RLock()
	v := t.known[hash]
	t.mu.RUnlock()
	if v == nil || v.token != token || deadline.Passed(now, v.until) || v.caller.expired(now) {
		return nil
	}
	return v
}

func (t *tokens) add(token string, caller Caller, until time.Time) *Caller {
	hash, v := maphash.String(t.seed, token), &verified{strings.Clone(token), caller, until}
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.known[hash]; old != nil {
		t.bytes -= old.size()
	}
	t.known[hash], t.bytes = v, t.bytes+v.size()
	for hash, other := range t.known {
		if t.bytes <= t.maxBytes {
			break
		}
		delete(t.known, hash)
		t.bytes -= other.size()
	}
	return &v.caller
}
