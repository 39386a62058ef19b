// Package resend decides when a protocol sends a message again, and how many bytes it keeps in flight.
//
// A late response does not prove a loss. On a saturated link the message is still queued, and a copy would delay all later
// messages, until they are late too. So a sender needs evidence before it sends a copy:
//
//   - The peer has responded to a later message. A [Link] finds such losses. While the peer is silent, the Link asks for
//     short probes, whose responses are the later messages. QUIC does the same (RFC 9002, sections 6.1 and 6.2).
//   - The peer has been silent for longer than the bytes in flight can need. A [Timer] measures that time, and backs off.
//     It is for protocols whose responses do not name their request, so that they cannot probe.
//
// A [Window] bounds the bytes in flight by the time that they wait in the link's queue. Callers then wait at the sender, and
// heartbeats pass. Each Link has a Window.
//
// The package does no I/O and reads no clock, so a Core may use it. Only an [Order] is safe for concurrent use.
package resend
