package resend

import (
	"time"

	"github.com/coterie-go/coterie/internal/valid"
)

const (
	// bulk is the size in bytes from which the time of a transfer depends on the link's rate, and not only on its round trip.
	bulk = 16 << 10
	// maxDoublings bounds the backoff, and so the time to notice that a peer is back.
	maxDoublings = 2
	// firstStep is the most that the first response adds to the estimate of the round trip.
	firstStep = 20 * time.Millisecond
	// longestRoundTrip bounds that estimate. The response to a copy comes after a timeout, so the two could raise each other forever.
	longestRoundTrip = time.Second

	// margin is the factor between the measured time of a transfer and its timeout. So needless copies take at most a
	// quarter of a link.
	margin = 4
	// firstPace and slowestPace are timeouts for 1 MiB: before the first measurement, and at most.
	firstPace   = 4 * time.Second
	slowestPace = 32 * time.Second
)

// IsShort reports whether the transfer of so many bytes adds nothing to a timeout.
func IsShort(bytes int) bool { return bytes < bulk }

// Timer estimates how long a peer may be silent before a message counts as lost. The zero value is ready to use.
type Timer struct {
	First time.Duration // the shortest timeout

	roundTrip time.Duration // the response time of a short message on a link without a queue
	pace      time.Duration // the timeout for 1 MiB; 0 before the first measurement
}

// Timeout returns the longest silence that needs no copy. The bytes count the message, and all that is in flight before it.
func (t *Timer) Timeout(bytes, repeats int) time.Duration {
	return max(valid.Clamp(t.First, 2<<maxDoublings), t.roundTrip+t.roundTrip/8)<<min(repeats, maxDoublings) + t.Transfer(bytes)
}

// Transfer returns the part of a timeout that depends on the bytes. It is 0 for short messages.
func (t *Timer) Transfer(bytes int) time.Duration { return timeAt(t.currentPace(), bytes) }

// DefaultTransfer is [Timer.Transfer] before the first measurement. It is for a sender that cannot measure, or cannot trust its peer.
func DefaultTransfer(bytes int) time.Duration { return timeAt(firstPace, bytes) }

// LongestTransfer is the bound of [Timer.Transfer]. It is for a sender that notices a dead peer by other means.
func LongestTransfer(bytes int) time.Duration { return timeAt(slowestPace, bytes) }

func timeAt(pace time.Duration, bytes int) time.Duration {
	if bytes < bulk {
		return 0
	}
	return pace * time.Duration(bytes>>10) >> 10
}

func (t *Timer) currentPace() time.Duration {
	if t.pace == 0 {
		return firstPace
	}
	return t.pace
}

// Observe notes that the peer has confirmed so many bytes within a time. Count from the first copy: the response to a
// repeated message may belong to any copy, and too short a time would cause more copies.
func (t *Timer) Observe(bytes int, took time.Duration) {
	if bytes < bulk {
		// A queue or a loss can delay any response, so the estimate falls at once, and rises only step by step.
		t.roundTrip = min(took, max(2*t.roundTrip, firstStep), longestRoundTrip)
		return
	}
	t.roundTrip = min(t.roundTrip, took)
	// A traffic shaper lets a short burst pass at full speed, so one quick transfer cuts the timeout to a quarter at most.
	t.setPace(max(paceOf(bytes, margin*(took-t.roundTrip)), t.currentPace()/4))
}

// Expired notes that a timeout for so many bytes has passed without a response. The link may have become slower.
func (t *Timer) Expired(bytes int) {
	if bytes >= bulk {
		// A dead peer is silent too. So silence only takes back what quick transfers have taught.
		t.setPace(max(min(paceOf(bytes, 2*t.Timeout(bytes, 0)), firstPace), t.currentPace()))
	}
}

func (t *Timer) setPace(pace time.Duration) { t.pace = min(max(pace, 1), slowestPace) }

// paceOf scales the time for so many bytes to 1 MiB.
func paceOf(bytes int, d time.Duration) time.Duration { return d / time.Duration(bytes>>10) << 10 }

// ConnectionTimeout returns the silence after which a node of a consensus protocol dials a peer again. For an election timeout of 0
// it returns 0, which selects the default of the transport.
func ConnectionTimeout(election time.Duration) time.Duration {
	if election == 0 {
		return 0
	}
	return max(4*min(election, 15*time.Second/4), 4*time.Second)
}
