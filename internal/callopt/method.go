package callopt

import "strings"

// Between a client and consensus.Serve, an option travels as a suffix of the method's name.
const (
	ForwardSuffix = "/forward" // a follower passes the call on to its leader
	SecretSuffix  = "/secret"  // the call carries [Secret]
)

// PlainMethod returns a method of consensus.Serve without its suffix, and any other method unchanged. Interceptors get this
// name. Otherwise a suffix would take a write past an interceptor that rejects the documented name.
func PlainMethod(name string) string {
	switch plain := strings.TrimSuffix(strings.TrimSuffix(name, ForwardSuffix), SecretSuffix); plain {
	case "consensus/propose", "consensus/open", "consensus/end":
		return plain
	}
	return name
}
