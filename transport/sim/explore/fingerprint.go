package explore

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

// fingerprint encodes all that is reached from a Core, so that equal states have equal bytes.
type fingerprint struct {
	ignore map[string]bool // "Type.field": whether the field was met
	times  map[string]bool // the same for Model.Times
	plans  map[reflect.Type][]field
	names  map[reflect.Type]uint64
	funcs  map[string]bool // the fields that held a func
	// rejection names the first field that held something which cannot be compared.
	rejection error

	now, up   time.Duration    // since epoch, and since the first Tick of the node's incarnation
	within    string           // the field that is being encoded, as "Type.field"
	seen      map[place]uint64 // the numbers of places, for circles and shared values
	places    []place          // in the order of their numbers
	visits    int              // counts the visits of places, seen or not
	later     []laterMap       // maps whose order depends on the numbers of places
	ambiguous bool             // the same state may have another encoding
	buf       []byte
}

// field is a struct field that is part of the fingerprint.
type field struct {
	index int
	name  string // "Type.field"; empty in a struct of package sync or sync/atomic, whose fields a user does not know
	time  bool   // a time.Duration since the first Tick
}

// place is memory that a pointer, a slice or a map refers to.
type place struct {
	at, size uintptr
	kind     reflect.Type
}

var (
	timeType    = reflect.TypeFor[time.Time]()
	outboxType  = reflect.TypeFor[coterie.Outbox]()
	loggerType  = reflect.TypeFor[*slog.Logger]()
	poolType    = reflect.TypeFor[sync.Pool]()
	syncMapType = reflect.TypeFor[sync.Map]()

	epochSeconds = reflect.ValueOf(epoch).Field(1).Int()
)

func newFingerprint(ignore, times []string) *fingerprint {
	f := &fingerprint{
		ignore: map[string]bool{}, times: map[string]bool{}, plans: map[reflect.Type][]field{},
		names: map[reflect.Type]uint64{}, seen: map[place]uint64{}, funcs: map[string]bool{},
	}
	for _, name := range ignore {
		f.ignore[name] = false
	}
	for _, name := range times {
		f.times[name] = false
	}
	return f
}

// unmet returns the names of fields that no value has.
func (f *fingerprint) unmet() (names []string) {
	for _, list := range []map[string]bool{f.ignore, f.times} {
		for name, met := range list {
			if !met {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// unseen lists the fields that held a func.
func (f *fingerprint) unseen() string { return strings.Join(slices.Sorted(maps.Keys(f.funcs)), ", ") }

// begin empties the buffer. Times will count by their distance from the current time.
func (f *fingerprint) begin(now, up time.Duration) {
	f.buf, f.now, f.up, f.within = f.buf[:0], now, up, "Core"
	f.places, f.later, f.ambiguous = f.places[:0], f.later[:0], false
	clear(f.seen)
}

// end completes the encoding and returns it.
func (f *fingerprint) end() []byte {
	for i := 0; i < len(f.later); i++ { // an entry may add maps
		f.addLater(i)
	}
	f.addOverlaps()
	return f.buf
}

func (f *fingerprint) number(n uint64) { f.buf = binary.AppendUvarint(f.buf, n) }

// fields returns which fields of a struct count.
func (f *fingerprint) fields(t reflect.Type) []field {
	plan, ok := f.plans[t]
	if ok {
		return plan
	}
	name, _, _ := strings.Cut(t.Name(), "[") // without type arguments
	for i := range t.NumField() {
		full := name + "." + t.Field(i).Name
		if _, ignored := f.ignore[full]; ignored {
			f.ignore[full] = true
			continue
		}
		_, isTime := f.times[full]
		counts := field{i, full, isTime && t.Field(i).Type.Kind() == reflect.Int64}
		if t.PkgPath() == "sync" || t.PkgPath() == "sync/atomic" {
			counts.name = ""
		}
		if t.Field(i).Type != loggerType && t != poolType { // a Pool promises to keep nothing
			plan = append(plan, counts)
		}
		if isTime {
			f.times[full] = true
		}
	}
	f.plans[t] = plan
	return plan
}

func (f *fingerprint) add(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		f.number(uint64(b2i(v.Bool())))
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		f.buf = binary.AppendVarint(f.buf, v.Int())
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		f.number(v.Uint())
	case reflect.Float32, reflect.Float64:
		f.number(math.Float64bits(v.Float()))
	case reflect.Complex64, reflect.Complex128:
		f.number(math.Float64bits(real(v.Complex())))
		f.number(math.Float64bits(imag(v.Complex())))
	case reflect.String:
		f.number(uint64(v.Len()))
		f.buf = append(f.buf, v.String()...)
	case reflect.Slice, reflect.Array:
		f.addList(v)
	case reflect.Struct:
		f.addStruct(v)
	case reflect.Map:
		f.addMap(v)
	case reflect.Pointer:
		f.addPointer(v)
	case reflect.Interface:
		if v.IsNil() {
			f.number(0)
			return
		}
		f.number(f.name(v.Elem().Type()))
		f.add(v.Elem())
	case reflect.Func:
		if f.number(uint64(v.Pointer())); !v.IsNil() { // the code, without the captured variables
			f.funcs[f.within] = true
		}
	case reflect.Chan:
		f.addChannel(v)
	default:
		if !v.IsNil() {
			f.reject("an unsafe.Pointer")
		}
	}
}

func (f *fingerprint) reject(what string) {
	if f.rejection == nil {
		f.rejection = fmt.Errorf("explore: the field %s holds %s, which cannot be compared; keep this state in plain values, "+
			"or name the field in Model.Ignore if it decides nothing", f.within, what)
	}
}

func (f *fingerprint) addStruct(v reflect.Value) {
	switch t := v.Type(); {
	case t == timeType:
		f.addTime(v)
	case t == outboxType:
		f.addOutbox(v)
	case t == syncMapType:
		if !v.IsZero() {
			f.reject("a sync.Map")
		}
	case t.PkgPath() == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer["):
		load, _ := reflect.PointerTo(t).MethodByName("Load")
		f.addPointer(reflect.NewAt(load.Type.Out(0).Elem(), v.FieldByName("v").UnsafePointer()))
	default:
		outer := f.within
		for _, field := range f.fields(t) {
			if f.within = cmp.Or(field.name, outer); field.time {
				f.addInstant(time.Duration(v.Field(field.index).Int()))
			} else {
				f.add(v.Field(field.index))
			}
		}
		f.within = outer
	}
}

// addOutbox encodes the open batch of an Outbox. The host has taken the spare batch, and an empty slice acts like nil.
func (f *fingerprint) addOutbox(v reflect.Value) {
	for _, part := range v.FieldByName("batch").Fields() {
		empty := part.Kind() == reflect.Slice && part.Len() == 0
		if f.number(uint64(b2i(empty))); !empty {
			f.add(part)
		}
	}
}

// addChannel encodes an empty channel. Nobody can read the values of a channel without taking them out.
func (f *fingerprint) addChannel(v reflect.Value) {
	if !f.visit(v, 0) {
		return
	}
	if v.Len() > 0 {
		f.reject("a channel with values")
		return
	}
	// Package reflect does not receive from an unexported field, so a copy of the channel does.
	channel := v.UnsafePointer()
	copied := reflect.NewAt(reflect.ChanOf(reflect.BothDir, v.Type().Elem()), reflect.ValueOf(&channel).UnsafePointer())
	closed, _ := copied.Elem().TryRecv()
	f.number(uint64(v.Cap()<<1 | b2i(closed.IsValid())))
}

// name numbers the dynamic types of interfaces, in the order in which they are met.
func (f *fingerprint) name(t reflect.Type) uint64 {
	n, ok := f.names[t]
	if !ok {
		n = uint64(len(f.names)) + 1
		f.names[t] = n
	}
	return n
}

func (f *fingerprint) addList(v reflect.Value) {
	f.number(uint64(v.Len()))
	if v.Kind() == reflect.Slice && v.Len() == 0 {
		f.number(uint64(b2i(v.IsNil()))) // nil often stands for "no value"
		return
	}
	if v.Kind() == reflect.Slice && !f.visit(v, uintptr(v.Len())*v.Type().Elem().Size()) {
		return
	}
	if v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8 {
		f.buf = append(f.buf, v.Bytes()...)
		return
	}
	for i := range v.Len() {
		f.add(v.Index(i))
	}
}

// addTime reads the fields of a time.Time without a monotonic clock, which no run has.
func (f *fingerprint) addTime(v reflect.Value) {
	wall, seconds := v.Field(0).Uint(), v.Field(1).Int()
	if wall == 0 && seconds == 0 {
		f.number(0)
		return
	}
	f.number(1)
	f.buf = binary.AppendVarint(f.buf, (seconds-epochSeconds)*int64(time.Second)+int64(wall&(1<<30-1))-int64(f.now))
	zone := (*time.Location)(v.Field(2).UnsafePointer()).String()
	f.number(uint64(len(zone)))
	f.buf = append(f.buf, zone...)
}

// ages is a distance from the current time beyond which a number stands for "never" or "long ago".
const ages = 1 << 60

func (f *fingerprint) addInstant(at time.Duration) {
	if -ages < at && at < ages {
		at -= f.up
	}
	f.buf = binary.AppendVarint(f.buf, int64(at))
}

func (f *fingerprint) addPointer(v reflect.Value) {
	size := v.Type().Elem().Size()
	if v.Type() == loggerType || size == 0 { // pointers to nothing may be equal or not, as the compiler likes
		f.number(uint64(b2i(v.IsNil())))
	} else if f.visit(v, size) {
		f.add(v.Elem())
	}
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}
