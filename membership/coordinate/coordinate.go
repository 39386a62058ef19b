// Package coordinate predicts the round trip between two nodes from their network coordinates (Vivaldi).
//
// Use it to choose a near replica among many, without a measurement to each. A [Tracker] in swim.Config.RoundTrips learns
// from the probes that swim sends anyway. A [Coordinate] is a pure value for measurements of your own. Do not use the
// predictions for timeouts, or to find overloaded servers: hashring/balance measures real calls.
//
// # Guarantees
//
// Every Coordinate is finite. A node rejects a coordinate that is not finite and a round trip over 10 s, and stays as it
// was. So it never passes such a value on. A Byzantine node can still distort the predictions by plausible values.
//
// # Limits
//
// A coordinate has four dimensions and a height, and takes 25 bytes. Predictions need some tens of measurements to
// settle. They cannot show routes that break the triangle inequality.
//
// The algorithm is from Dabek, Cox, Kaashoek and Morris, Vivaldi: A Decentralized Network Coordinate System, 2004.
package coordinate

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

// MaxRoundTrip is the longest round trip that Update accepts. A longer time measures a pause, not a network.
const MaxRoundTrip = 10 * time.Second

// ErrInvalid is returned for a coordinate or a round trip that is out of range. Skip the measurement.
var ErrInvalid = errors.New("coordinate: out of range")

const (
	format     = 1
	dimensions = 4
	stepGain   = 0.25 // c_c of the paper
	errorGain  = 0.25 // c_e of the paper
	minError   = 0.01 // so that a settled node still follows a changed network
	minHeight  = 1e-6 // seconds; a height changes in proportion to itself, so it must not reach 0
	maxExtent  = 100  // seconds, of each component
)

// Coordinate is the position of a node. Its height models the node's access link, which every packet must cross. The zero
// value is the coordinate of a node without measurements.
type Coordinate struct {
	position   [dimensions]float64 // seconds
	height     float64             // seconds
	confidence float64             // 1 less the relative error
}

// Distance returns the predicted round trip between two different nodes.
func (c Coordinate) Distance(other Coordinate) time.Duration {
	return time.Duration((length(c.minus(other)) + c.height + other.height) * float64(time.Second))
}

// RelativeError returns the moving average of the error of recent predictions, from 0.01 to 1.
func (c Coordinate) RelativeError() float64 { return max(1-c.confidence, minError) }

// Update returns the coordinate after one measured round trip to another node. The random numbers separate nodes at the
// same position. For a round trip that is not positive or is over MaxRoundTrip, it returns c and ErrInvalid.
func (c Coordinate) Update(other Coordinate, roundTrip time.Duration, random *rand.Rand) (Coordinate, error) {
	if err := checkRoundTrip(roundTrip); err != nil {
		return c, err
	}
	miss := (roundTrip - c.Distance(other)).Seconds()
	weight := c.RelativeError() / (c.RelativeError() + other.RelativeError())
	sampleError := math.Abs(miss) / roundTrip.Seconds()
	c.confidence = 1 - min(sampleError*errorGain*weight+c.RelativeError()*(1-errorGain*weight), 1)

	away, heights := c.minus(other), max(c.height+other.height, minHeight)
	if length(away) < minHeight {
		for i := range away {
			away[i] = random.NormFloat64() * heights
		}
	}
	step := stepGain * weight * miss / (length(away) + heights)
	for i := range away {
		c.position[i] = min(max(c.position[i]+step*away[i], -maxExtent), maxExtent)
	}
	c.height = min(max(c.height+step*heights, minHeight), maxExtent)
	return c, nil
}

func checkRoundTrip(d time.Duration) error {
	if d <= 0 || d > MaxRoundTrip {
		return fmt.Errorf("%w: round trip of %v, not 1ns to %v", ErrInvalid, d, MaxRoundTrip)
	}
	return nil
}

func (c Coordinate) minus(other Coordinate) [dimensions]float64 {
	for i, x := range other.position {
		c.position[i] -= x
	}
	return c.position
}

func length(v [dimensions]float64) float64 {
	sum := 0.0
	for _, x := range v {
		sum += x * x
	}
	return math.Sqrt(sum)
}

// MarshalBinary returns a format byte and the components, rounded to float32. It never fails.
func (c Coordinate) MarshalBinary() ([]byte, error) {
	b := []byte{format}
	for _, x := range append(c.position[:], c.height, c.confidence) {
		b = wire.AppendUint32(b, math.Float32bits(float32(x)))
	}
	return b, nil
}

// UnmarshalBinary sets c from its encoding. It returns ErrInvalid for malformed bytes and for components that are not
// finite or exceed 100 s. A newer format gives a *coterie.FormatError. After an error c is unchanged.
func (c *Coordinate) UnmarshalBinary(b []byte) error {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "coordinate"); err != nil {
		return err
	}
	read := func(least, most float64) float64 {
		x := float64(math.Float32frombits(r.Uint32()))
		if math.IsNaN(x) || x < least || x > most {
			r.Fail("component %v, not %v to %v", x, least, most)
		}
		return x
	}
	var decoded Coordinate
	for i := range decoded.position {
		decoded.position[i] = read(-maxExtent, maxExtent)
	}
	decoded.height, decoded.confidence = read(0, maxExtent), read(0, 1)
	if err := r.Done(); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	*c = decoded
	return nil
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use UnmarshalBinary.
func (c *Coordinate) UnmarshalJSON([]byte) error { return wire.RefuseJSON(c) }
