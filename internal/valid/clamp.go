package valid

import (
	"math"
	"reflect"
)

// Clamp lowers a setting just so far that it can be multiplied by factor. Users write the largest value of a type for "no limit".
//
// Choose a factor that covers the setting's multiples, and their sums with a clock reading. Do not clamp a value that
// is stored or compared with peers, if it works without.
func Clamp[T ~int | ~int64](setting T, factor int) T {
	largest := int64(math.MaxInt64) >> (64 - reflect.TypeFor[T]().Bits())
	return min(setting, T(largest/int64(factor)))
}
