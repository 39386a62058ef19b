package balance

import "time"

// Answers arrive in batches, and a busy machine pauses each connection now and then. The requests that move in such moments do
// not cancel out between different weights. So a backend that has passed requests on gets them back while it is no worse than
// its rival.

// arrearsDecay covers many pauses of a scheduler. A backend that was slow for an hour reclaims only the end of that hour.
const arrearsDecay = time.Second

// reclaims reports whether a backend takes a request that was chosen for another backend, because it is in arrears. The numbers
// costlier and band are as in yields. Each of the two backends stays within half of its share.
func (s *standing) reclaims(picked *standing, costlier, band float64, random uint64) bool {
	if s.weight == picked.weight || s.arrears < 1 || picked.arrears >= 0 || s.missed {
		return false
	}
	const mix = 0x9e3779b97f4a7c15 // the random choices have used the plain bits
	return 2*fraction(random*mix) < min(s.weight/picked.weight, 1) && !s.yields(picked, costlier, band, false)
}

// passOn notes that a request which was chosen for one backend goes to a rival. A backend that fails earns no arrears.
func passOn[B comparable](picked, rival *backend[B], a, b *standing, now time.Time) {
	if a.weight != b.weight && !a.missed {
		picked.addArrears(1, now)
		rival.addArrears(-1, now)
	}
}

func (b *backend[B]) addArrears(requests float64, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.arrears, b.arrearsAt = b.arrears*fading(b.arrearsAt, now, arrearsDecay)+requests, now
}
