// Package fakes holds the slow and stalled journals and transports that the tests of many protocols share.
// It imports no protocol, so go test compiles it only once.
package fakes

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/host"
)

// SlowJournal is a journal in memory whose disk takes its time.
type SlowJournal struct {
	host.MemoryJournal
	Sync time.Duration // the duration of each Append
}

// Append implements coterie.Journal.
func (j *SlowJournal) Append(records ...[]byte) error {
	time.Sleep(j.Sync)
	return j.MemoryJournal.Append(records...)
}

// GatedJournal is a journal in memory whose disk waits for the test.
type GatedJournal struct {
	host.MemoryJournal
	Gate chan error // each Append takes its result from here; after a close, all succeed
}

// Append implements coterie.Journal.
func (j *GatedJournal) Append(records ...[]byte) error {
	if err := <-j.Gate; err != nil {
		return err
	}
	return j.MemoryJournal.Append(records...)
}

// Delay returns a transport that sends each message after a delay. If that send fails, the message is lost.
func Delay(link coterie.Transport, delay time.Duration) coterie.Transport {
	return delayed{link, delay}
}

type delayed struct {
	coterie.Transport
	delay time.Duration
}

func (d delayed) Send(to coterie.NodeID, payload []byte) error {
	time.AfterFunc(d.delay, func() { _ = d.Transport.Send(to, payload) })
	return nil
}
