// Package crowd has a mutex for a store with one writer and thousands of watchers.
package crowd

import "sync"

// Mutex is a sync.Mutex with a second queue for a crowd. Lock waits behind one member of the crowd, and not behind all of them.
// The zero value is unlocked.
type Mutex struct {
	sync.Mutex
	turn sync.Mutex // the queue of the crowd
}

// LockBehind locks the mutex for a member of the crowd. Call Unlock as usual.
func (m *Mutex) LockBehind() {
	m.turn.Lock()
	defer m.turn.Unlock()
	m.Lock()
}
