package hashring

// sweep makes the early picks of each node that picks a large part of the table. It reports whether there was such a
// node. It does nothing unless all partitions are contested, and it must run before any other pick.
//
// Recording a pick with take costs a cache miss and a mispredicted branch. A sweep first collects one node's picks in a
// column, which needs no comparison. It then merges the column into the places, in the order of memory.
func (a *assignment) sweep(streams []stream) bool {
	if uint64(len(a.places)/a.depth) < a.partitions {
		return false
	}
	// After four picks for each place, few partitions are open, and skipping a pick is cheaper than collecting it.
	// These numbers affect only the speed, because run makes all picks that are left.
	const picksPerPlace = 4
	partitions := float64(a.partitions)
	until := picksPerPlace * float64(a.depth) * partitions / pace(streams)
	var column []exactTime
	for i := range streams {
		s := &streams[i]
		picks := min(s.weight*until, manyPicks*partitions)
		if picks < partitions/2 {
			continue // the merge would visit mostly partitions without a pick
		}
		if column == nil {
			column = make([]exactTime, a.partitions)
		}
		s.collect(column, a.shift, int(picks))
		a.merge(column, uint32(i))
	}
	return column != nil
}

// collect makes the given number of picks from the start. It sets column to the time of the earliest pick of each
// partition, or to never.
func (s *stream) collect(column []exactTime, shift uint, picks int) {
	for i := range column {
		column[i] = never
	}
	shift %= 64 // spares the loop the test for an oversized shift
	// The loop runs backwards, so that an earlier pick overwrites a later pick.
	for j := picks - 1; j >= 0; j-- {
		x := s.random(uint64(j))
		column[x>>1>>shift] = exact(s.time(uint64(j), x))
	}
	s.next = uint64(picks)
}

// merge inserts a node's column into the places. The node must have a higher rank than all nodes in the places, because
// it loses every tie.
func (a *assignment) merge(column []exactTime, node uint32) {
	depth, rest := a.depth, a.places
	for _, at := range column {
		places := rest[:depth]
		rest = rest[depth:]
		moved, movedNode := at, node
		// Every place is written, so that the compiler needs no branch for a comparison whose result is random.
		for i := range places {
			kept, keptNode := places[i].time(), places[i].node
			if at < kept {
				kept, moved = moved, kept
				keptNode, movedNode = movedNode, keptNode
			}
			places[i] = newPlace(kept, keptNode)
		}
	}
}
