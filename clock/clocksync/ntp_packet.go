package clocksync

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

// NTPTime is a time in NTP's 64-bit format: seconds since 1900 modulo 2^32, and fractions of 2^-32 s (RFC 5905, §6).
// Zero stands for "unknown".
type NTPTime uint64

// ntpEpoch is 1970 in seconds since 1900.
const ntpEpoch = 2_208_988_800

// NTPTimeOf converts a time, to the nearest fraction not after it.
func NTPTimeOf(t time.Time) NTPTime {
	fraction := (uint64(t.Nanosecond()) << 32) / uint64(time.Second)
	return NTPTime(uint64(t.Unix()+ntpEpoch)<<32 | fraction)
}

// Near returns t as a time.Time. NTP time repeats every 136 years; Near chooses the era in which the result is nearest
// to pivot.
func (t NTPTime) Near(pivot time.Time) time.Time {
	seconds := int64(int32(uint32(t>>32)-uint32(pivot.Unix()+ntpEpoch))) + pivot.Unix()
	// It is rounded, so that a time of whole nanoseconds converts to NTPTime and back without a change.
	return time.Unix(seconds, int64((uint64(uint32(t))*uint64(time.Second)+1<<31)>>32))
}

// NTPShort is a span in NTP's 32-bit format: seconds in units of 2^-16.
type NTPShort uint32

// Duration converts s.
func (s NTPShort) Duration() time.Duration {
	return time.Duration(uint64(s) * uint64(time.Second) >> 16)
}

// NTPShortOf converts a duration and rounds up. A duration outside 0 to 18 hours becomes the nearest limit.
func NTPShortOf(d time.Duration) NTPShort {
	d = min(max(d, 0), 65535*time.Second)
	return NTPShort((uint64(d)<<16 + uint64(time.Second) - 1) / uint64(time.Second))
}

// The modes of a Packet.
const (
	ModeClient = 3
	ModeServer = 4
)

// LeapUnknown is the Leap of a server that is not synchronized itself.
const LeapUnknown = 3

// packetSize is the size of the header. Extensions and a MAC may follow the header.
const packetSize = 48

// Packet is the header of an NTP packet (RFC 5905, §7.3).
type Packet struct {
	Leap           uint8    // 0 to 3: a leap second is to come, or LeapUnknown
	Version        uint8    // 1 to 7; this package sends 4
	Mode           uint8    // 0 to 7
	Stratum        uint8    // distance from a reference clock; 0 is a kiss, 16 and more unsynchronized
	Poll           int8     // log2 of the seconds between polls
	Precision      int8     // log2 of the seconds that the clock resolves
	RootDelay      NTPShort // round trip to the reference clock
	RootDispersion NTPShort // error against the reference clock
	ReferenceID    [4]byte  // a name, an address, or the code of a kiss
	Reference      NTPTime  // when the server's clock was last set
	Origin         NTPTime  // the request's Transmit, repeated
	Receive        NTPTime  // when the request came
	Transmit       NTPTime  // when this packet was sent
}

// AppendBinary appends the 48 bytes of p. The format is the protocol's own, so there is no format byte. It returns an
// error if a value does not fit into the bits of its field.
func (p Packet) AppendBinary(b []byte) ([]byte, error) {
	if p.Leap > 3 || p.Version > 7 || p.Mode > 7 {
		return nil, fmt.Errorf("clocksync: ntp packet: leap %d, version %d or mode %d is out of range", p.Leap, p.Version, p.Mode)
	}
	b = append(b, p.Leap<<6|p.Version<<3|p.Mode, p.Stratum, byte(p.Poll), byte(p.Precision))
	b = wire.AppendUint32(b, uint32(p.RootDelay))
	b = wire.AppendUint32(b, uint32(p.RootDispersion))
	b = append(b, p.ReferenceID[:]...)
	for _, t := range []NTPTime{p.Reference, p.Origin, p.Receive, p.Transmit} {
		b = wire.AppendUint64(b, uint64(t))
	}
	return b, nil
}

// MarshalBinary returns the 48 bytes of p; see AppendBinary.
func (p Packet) MarshalBinary() ([]byte, error) { return p.AppendBinary(make([]byte, 0, packetSize)) }

// UnmarshalBinary sets p from a packet and ignores all bytes after the header. It returns an error and leaves p as it
// was if the packet is shorter than the header. The same holds if the length is not a multiple of 4, or the version is 0.
func (p *Packet) UnmarshalBinary(b []byte) error {
	if len(b) < packetSize || len(b)%4 != 0 {
		return fmt.Errorf("clocksync: ntp packet: %w: %d bytes", wire.ErrMalformed, len(b))
	}
	if b[0]>>3&7 == 0 {
		return fmt.Errorf("clocksync: ntp packet: %w: version 0", wire.ErrMalformed)
	}
	r := wire.NewReader(b)
	first := r.Byte()
	q := Packet{Leap: first >> 6, Version: first >> 3 & 7, Mode: first & 7}
	q.Stratum, q.Poll, q.Precision = r.Byte(), int8(r.Byte()), int8(r.Byte())
	q.RootDelay, q.RootDispersion = NTPShort(r.Uint32()), NTPShort(r.Uint32())
	copy(q.ReferenceID[:], r.Fixed(4))
	for _, t := range []*NTPTime{&q.Reference, &q.Origin, &q.Receive, &q.Transmit} {
		*t = NTPTime(r.Uint64())
	}
	*p = q
	return nil
}

// Answer returns a server's response to the request p, received and answered at the given times. The caller sets the
// fields that describe the server: Leap, Stratum, Precision, RootDelay, RootDispersion, ReferenceID and Reference.
func (p Packet) Answer(received, answered time.Time) Packet {
	return Packet{Version: p.Version, Mode: ModeServer, Poll: p.Poll, Origin: p.Transmit,
		Receive: NTPTimeOf(received), Transmit: NTPTimeOf(answered)}
}
