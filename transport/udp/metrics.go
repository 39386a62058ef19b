package udp

import "sync/atomic"

// Metrics counts the work of a Transport since it started.
type Metrics struct {
	Sent          uint64 `help:"Datagrams that were sent."`
	SentBytes     uint64 `help:"Bytes of the sent datagrams, with the headers of this package."`
	Received      uint64 `help:"Valid datagrams that were received."`
	ReceivedBytes uint64 `help:"Bytes in the payloads of the received datagrams."`
	Streamed      uint64 `help:"Payloads that were given to Config.Stream."`
	IdleStreams   uint64 `help:"Streams that were closed because of Config.StreamIdle."`
	SendErrors    uint64 `help:"Datagrams that the network rejected."`
	ReadErrors    uint64 `help:"Errors that the network reported on reading."`
	Unresolved    uint64 `help:"Datagrams that were lost because the name of the host was not resolved yet."`
	Malformed     uint64 `help:"Datagrams that could not be decoded."`
	Misdirected   uint64 `help:"Datagrams for another node."`
	Strangers     uint64 `help:"Payloads that were rejected because their senders are not among the peers."`
	Unhandled     uint64 `help:"Payloads that came while there was no handler."`
}

type counters struct {
	sent, sentBytes, received, receivedBytes, streamed, idleStreams, sendErrors atomic.Uint64
	readErrors, unresolved, malformed, misdirected, strangers, unhandled        atomic.Uint64
}

// Metrics returns the counters. Config.Stream has its own counters, which are not included.
func (t *Transport) Metrics() Metrics {
	c := &t.counters
	return Metrics{
		Sent: c.sent.Load(), SentBytes: c.sentBytes.Load(),
		Received: c.received.Load(), ReceivedBytes: c.receivedBytes.Load(),
		Streamed: c.streamed.Load(), IdleStreams: c.idleStreams.Load(), SendErrors: c.sendErrors.Load(),
		ReadErrors: c.readErrors.Load(), Unresolved: c.unresolved.Load(), Malformed: c.malformed.Load(),
		Misdirected: c.misdirected.Load(), Strangers: c.strangers.Load(), Unhandled: c.unhandled.Load(),
	}
}
