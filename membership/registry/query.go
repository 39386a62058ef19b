package registry

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/coordinate"
)

// Query selects instances of one service.
type Query struct {
	Service          string      // required
	Where            []Condition // all must hold; default none
	IncludeUnhealthy bool        // default: healthy instances only
	// Near sorts the instances by the distance of their Node, nearest first. Nodes without a coordinate come last. A
	// changed distance alone does not wake a watch.
	Near *coordinate.Tracker

	lateGoodbyes bool // List.Left also names an instance that was lost first, because an rpc.Client may still call it
}

// Validate returns ErrInvalid for a wrong name or condition.
func (q Query) Validate() error {
	for _, c := range q.Where {
		if c.err != nil {
			return c.err
		}
	}
	return CheckName(q.Service)
}

// Condition is a part of a Query. The zero value always holds.
type Condition struct {
	equal *attribute           // answered by the index
	holds func(*Instance) bool // the predicate of every other kind of condition
	err   error
}

type attribute struct{ key, value string }

// Equal holds if the attribute is present and has the value.
func Equal(key, value string) Condition { return Condition{equal: &attribute{key, value}} }

// In holds if the attribute is present and has one of the values.
func In(key string, values ...string) Condition {
	values = slices.Clone(values)
	return Condition{holds: func(in *Instance) bool {
		value, ok := in.Attributes[key]
		return ok && slices.Contains(values, value)
	}}
}

// Present holds if the instance has the attribute.
func Present(key string) Condition {
	return Condition{holds: func(in *Instance) bool {
		_, ok := in.Attributes[key]
		return ok
	}}
}

// VersionRange holds if Instance.Version is at least from and less than below. An empty bound is open.
//
// A version has one to three numbers, such as "2" or "v1.10.3". A suffix after "+" is ignored. Any other version is in no
// range, also a pre-release such as "2.0.0-rc1".
func VersionRange(from, below string) Condition {
	low, lowOK := parseVersion(cmp.Or(from, "0"))
	high, highOK := parseVersion(cmp.Or(below, "0"))
	if !lowOK || !highOK {
		return Condition{err: fmt.Errorf(`%w version range %.40q to %.40q: a bound must be like "1.4.2"`, ErrInvalid, from, below)}
	}
	return Condition{holds: func(in *Instance) bool {
		v, ok := parseVersion(in.Version)
		return ok && slices.Compare(v[:], low[:]) >= 0 && (below == "" || slices.Compare(v[:], high[:]) < 0)
	}}
}

func parseVersion(text string) (numbers [3]uint64, ok bool) {
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "v"), "+")
	for i := range numbers {
		part, rest, more := strings.Cut(text, ".")
		var err error
		if numbers[i], err = strconv.ParseUint(part, 10, 64); err != nil || !more {
			return numbers, err == nil
		}
		text = rest
	}
	return numbers, false
}

// admits checks all parts of the query that the index does not answer.
func (q Query) admits(in *Instance) bool {
	for _, c := range q.Where {
		if c.holds != nil && !c.holds(in) {
			return false
		}
	}
	return q.IncludeUnhealthy || !in.Unhealthy
}

func sortByDistance(instances []Instance, from *coordinate.Tracker) {
	distances := make(map[coterie.NodeID]time.Duration) // read once, because coordinates move during the sort
	for _, in := range instances {
		d, known := from.Distance(in.Node)
		if !known {
			d = math.MaxInt64
		}
		distances[in.Node] = d
	}
	slices.SortStableFunc(instances, func(a, b Instance) int { return cmp.Compare(distances[a.Node], distances[b.Node]) })
}
