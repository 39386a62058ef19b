package part

import "time"

// Untried reports whether a member moves to an address that only a trial can confirm. The member's answers so far say nothing on
// that address. The address in the leader's Config needs no trial, and neither does the first address of a member.
func Untried(present, next, configured string) bool {
	return present != "" && next != present && next != configured
}

// Fading reports whether the leader has only a quarter of the time-out left to hear from a quorum. A trial of addresses must end
// then, so that the leader can still reach its quorum at the former addresses.
func (c *Contact) Fading(now Instant, timeout time.Duration) bool { return now >= c.Until-timeout/4 }
