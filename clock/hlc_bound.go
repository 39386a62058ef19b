package clock

// bounds chooses the upper bounds that a hybrid clock persists. All times are nanoseconds.
//
// A bound is normally one window above the clock. Suppose that a clock restarts before the wall clock has reached its
// Floor. A full window above that Floor would add to the lead, and a crash loop would push the clock beyond the MaxOffset
// of its peers. So such a clock measures the window from the wall clock, and takes more room only as it needs it.
type bounds struct {
	window uint64
	room   uint64 // the least distance from the clock to the next bound; at most window
	last   uint64 // the last persisted bound
}

// restartRoom is the first room of a clock that starts ahead of the wall clock: one full counter of a packed timestamp.
const restartRoom = logicalMask + 1

// newBounds recognises a quick restart. A lead over Window plus MaxOffset means instead that the wall clock has gone back.
// The clock may then count for hours, so it takes whole windows, as its reserve for a failing Persist.
func newBounds(cfg HLCConfig, wall uint64) bounds {
	b := bounds{window: uint64(cfg.Window), room: uint64(cfg.Window)}
	if cfg.Floor.Time > wall && cfg.Floor.Time-wall <= b.window+uint64(cfg.MaxOffset) {
		b.room = restartRoom
	}
	return b
}

// next returns the bound for a clock at the time now. A bound never falls, because concurrent callers may issue
// timestamps up to the previous bound.
func (b *bounds) next(now, wall uint64) uint64 { return max(wall+b.window, now+b.room, b.last) }

// persisted records that a result of next is durable.
func (b *bounds) persisted(upper uint64) {
	b.last = upper
	b.room = min(2*b.room, b.window)
}
