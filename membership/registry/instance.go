package registry

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	format            = 1
	maxName           = 255 // bytes
	maxWeight         = 1e9
	maxAttributeBytes = 256 << 10 // the bound of Options.MaxAttributeBytes; every reader accepts so much
)

// Instance is one process that provides a service.
type Instance struct {
	Service    string            // required: a path such as "shop/eu/orders"; see CheckName
	ID         string            // unique within the service; default Addr
	Addr       string            // required: "host:port", at which other hosts reach the instance
	Attributes map[string]string // for queries; default none
	Weight     float64           // its share of the calls, relative to other instances, at most 1e9; default 1
	Version    string            // such as "1.4.2", for VersionRange; default none
	Domain     string            // its failure domain, such as a zone or a rack; default none
	Node       coterie.NodeID    // its node, for Query.Near; in a Gossip, default the member that registered it

	Check     *Check `json:"-"` // runs in the process that calls Register, and does not travel; default none
	Unhealthy bool   // set by the Check
}

// CheckName returns ErrInvalid unless the name can be the name of a service. A name is UTF-8 of at most 255 bytes without
// control characters. Slashes divide it into parts, and no part may be empty.
func CheckName(name string) error {
	if name == "" || name[0] == '/' || name[len(name)-1] == '/' || strings.Contains(name, "//") {
		return fmt.Errorf("%w name %.80q: it is empty or has an empty part", ErrInvalid, name)
	}
	return checkText("name", name)
}

func checkText(field, text string) error {
	if len(text) > maxName {
		return fmt.Errorf("%w %s %.80q: %d bytes, at most %d", ErrInvalid, field, text, len(text), maxName)
	}
	if !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return fmt.Errorf("%w %s %q: it must be UTF-8 without control characters", ErrInvalid, field, text)
	}
	return nil
}

func checkAddr(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	ip, _ := netip.ParseAddr(host)
	if err != nil || host == "" || strings.ContainsAny(host, " /") || ip.WithZone("").Unmap().IsUnspecified() {
		return fmt.Errorf(`%w Addr %.80q: give a host that others can reach and a port, such as "10.0.0.5:8080"`, ErrInvalid, addr)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("%w Addr %.80q: the port must be a number from 1 to 65535", ErrInvalid, addr)
	}
	return checkText("Addr", addr)
}

// prepared returns a checked copy with its defaults.
func (in Instance) prepared(attributeLimit int) (Instance, error) {
	in.ID, in.Weight = cmp.Or(in.ID, in.Addr), cmp.Or(in.Weight, 1)
	errs := []error{
		CheckName(in.Service), checkAddr(in.Addr), checkText("ID", in.ID), checkText("Version", in.Version),
		checkText("Domain", in.Domain), checkText("Node", string(in.Node)),
	}
	if !(in.Weight > 0 && in.Weight <= maxWeight) {
		errs = append(errs, fmt.Errorf("%w Weight %v: it must be positive and at most %v", ErrInvalid, in.Weight, maxWeight))
	}
	size := 0
	for key, value := range in.Attributes {
		size += len(key) + len(value)
	}
	if size > attributeLimit {
		errs = append(errs, fmt.Errorf("registry: Attributes of %d bytes are over Options.MaxAttributeBytes, %d: %w",
			size, attributeLimit, coterie.ErrTooLarge))
	}
	if err := errors.Join(errs...); err != nil {
		return Instance{}, err
	}
	in.Attributes = maps.Clone(in.Attributes)
	return in, nil
}

// MarshalBinary returns a format byte and all fields except Check. It never fails.
func (in Instance) MarshalBinary() ([]byte, error) {
	b := []byte{format}
	for _, text := range []string{in.Service, in.ID, in.Addr, in.Version, in.Domain, string(in.Node)} {
		b = wire.AppendString(b, text)
	}
	b = wire.AppendBool(wire.AppendUint64(b, math.Float64bits(in.Weight)), in.Unhealthy)
	b = wire.AppendUvarint(b, uint64(len(in.Attributes)))
	for _, key := range slices.Sorted(maps.Keys(in.Attributes)) {
		b = wire.AppendString(wire.AppendString(b, key), in.Attributes[key])
	}
	return b, nil
}

// UnmarshalBinary sets the instance from its encoding, and checks it as Register does. A newer format gives a
// *coterie.FormatError. After an error the instance is unchanged.
func (in *Instance) UnmarshalBinary(b []byte) error {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "registry instance"); err != nil {
		return err
	}
	read := Instance{
		Service: r.String(), ID: r.String(), Addr: r.String(), Version: r.String(), Domain: r.String(),
		Node: coterie.NodeID(r.String()), Weight: math.Float64frombits(r.Uint64()), Unhealthy: r.Bool(),
	}
	if n := r.Count(2); n > 0 {
		read.Attributes = make(map[string]string)
		for range n {
			key := r.String()
			read.Attributes[key] = r.String()
		}
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("%w instance: %w", ErrInvalid, err)
	}
	read, err := read.prepared(maxAttributeBytes)
	if err == nil {
		*in = read
	}
	return err
}
