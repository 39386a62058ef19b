package main

// This file turns a Go struct and its methods into a replicated state machine. It knows nothing of the application, so copy it
// unchanged. The file bank.go shows its use.
//
// Rules for the state:
//   - Its zero value is the empty state, so a command makes a map before the first write.
//   - Each field, at any depth, is exported, is not an interface, and has the tag `json:",omitzero"`. NewMachine checks that,
//     and names the few pointers that need omitempty instead.
//   - No two parts of it share a pointer, a map or a slice, because a restored snapshot would hold two copies. It has no cycle.
//   - A type with its own JSON encoding may have any fields. No snapshot can check hidden data, so NewMachine rejects such a
//     type, unless Spec.Lossless lists it. time.Time needs no entry, but store it in UTC.
//   - JSON must hold each value. NaN, an infinity or invalid UTF-8 fails each snapshot, until a command replaces that value.
//     The node logs an error, its log grows, and a member with an empty disk cannot catch up.
//
// A snapshot copies the state while Apply waits, and encodes the copy while Apply goes on. Plan for eight times the state's memory.
// A type such as big.Int or a decimal can only be copied through its own encoding, which is slow. In a large state, prefer int64.
//
// Rules for a command:
//   - It is deterministic. It takes the time from the entry, and no result depends on the order of a map.
//   - It checks before it writes, because its error undoes nothing.
//   - It must not panic. That would end each node, and again at each restart, until you deploy a fix.
//
// Rules for the next version of your program:
//   - A released command keeps its name, its effect, and the fields of its argument and result, because each start replays the log.
//     A changed effect makes the replicas diverge. A node reports other results by itself, and CompareStates finds other states.
//   - A new command or query gets a new name and the next version. It fails with ErrNotYet until its version is switched on.
//   - A released field of the state keeps its name. A new field stays zero until a new command sets it.
//
// The leader switches a version on as soon as all members run that same version. Until then a node can go back.
// After the switch, an older version stops with an error. So does any replica that meets an unknown command or field.

import (
	"bytes"
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
)

// ErrNotYet is returned for a command or query whose version is not switched on. Nothing was applied. Finish the deploy.
var ErrNotYet = errors.New("not yet available")

const (
	firstVersion = 1 // needs no switch

	// A new cluster switches its version on just after its first election. Therefore a call tries again before it returns ErrNotYet.
	notYetRetries = 10
	notYetPause   = 100 * time.Millisecond
)

// Spec describes a state machine with the state S. Register all commands and queries before the first call of NewMachine.
type Spec[S any] struct {
	// Errors lists the errors that errors.Is finds on each node. Their texts identify them, and must differ.
	// Only the text of an error travels, so errors.As finds no typed error.
	Errors []error
	// Lossless lists the types in the state whose own JSON encoding you have checked. If it drops a detail that a command uses, a
	// restored replica diverges. big.Int and a CRDT in a coterie.Stored are safe. big.Float loses its precision, a decimal may turn
	// 1.50 into 1.5, and json.RawMessage changes its bytes. List no pointers: reflect.TypeFor[big.Int]() also covers *big.Int.
	Lossless []reflect.Type

	version  int // the newest version of any handler
	handlers map[operation]handler[S]
}

// Caller reaches the replicas. Use a [github.com/coterie-go/coterie/consensus.Proposer].
type Caller interface {
	Propose(ctx context.Context, command []byte) ([]byte, error)
	Read(ctx context.Context, query []byte) ([]byte, error)
}

// Call runs a command or a query. An argument that JSON would change, such as invalid UTF-8, gives [errors.ErrUnsupported].
// After [coterie.ErrUnknownOutcome] the command may have been applied.
type Call[In, Out any] func(ctx context.Context, caller Caller, in In) (Out, error)

// Command registers a command, which may change the state. The first release of a program has version 1.
func Command[S, In, Out any](spec *Spec[S], name string, version int, apply func(*S, coterie.Entry, In) (Out, error)) Call[In, Out] {
	return register(spec, operation{Name: name, Version: version}, apply)
}

// Query registers a linearizable query, which must not change the state. The caller gets a copy of the result.
func Query[S, In, Out any](spec *Spec[S], name string, version int, read func(*S, In) (Out, error)) Call[In, Out] {
	run := func(state *S, _ coterie.Entry, in In) (Out, error) { return read(state, in) }
	return register(spec, operation{Name: name, Version: version, Query: true}, run)
}

// operation identifies a handler. Without a name, it is the command that switches its version on.
type operation struct {
	Name    string `json:",omitzero"`
	Version int
	Query   bool `json:",omitzero"`
}

// request, response and snapshot are stored on disk, so their JSON must not change.
type (
	request[In any] struct {
		Op operation
		In In `json:",omitzero"`
	}
	response[Out any] struct {
		Out     Out      `json:",omitzero"`
		Failure *failure `json:",omitzero"`
	}
	failure struct {
		Text string
		Is   []string `json:",omitzero"` // the texts of the known errors that it wraps
	}
	snapshot[S any] struct {
		Version int // the version that is switched on, which may be older than the writer's
		State   S
	}
)

// handler decodes a request. The decoding is a step of its own, so that CheckCommand needs no state.
type handler[S any] func(encoded []byte) (action[S], error)

// action runs a decoded request, and returns the encoded response.
type action[S any] func(*S, coterie.Entry) []byte

func register[S, In, Out any](spec *Spec[S], op operation, run func(*S, coterie.Entry, In) (Out, error)) Call[In, Out] {
	if op.Name == "" || op.Version < firstVersion || spec.handlers[op] != nil {
		panic(fmt.Sprintf("%+v needs a name of its own, and a version of at least %d", op, firstVersion))
	}
	if spec.handlers == nil {
		spec.handlers = map[operation]handler[S]{}
	}
	spec.version = max(spec.version, op.Version)
	spec.handlers[op] = func(encoded []byte) (action[S], error) {
		var r request[In]
		if err := decodeStrictly(bytes.NewReader(encoded), &r); err != nil {
			return nil, fmt.Errorf("the argument of %q: %w", op.Name, err)
		}
		return func(state *S, entry coterie.Entry) []byte {
			out, err := run(state, entry, r.In)
			if err != nil {
				return spec.encodeFailure(err)
			}
			result, err := encodeWhole(response[Out]{Out: out})
			if err != nil {
				return spec.encodeFailure(fmt.Errorf("%w: %q has run, but its result is lost: %w", coterie.ErrUnknownOutcome, op.Name, err))
			}
			return result
		}, nil
	}
	return func(ctx context.Context, caller Caller, in In) (Out, error) {
		for retries := 0; ; retries++ {
			out, err := callOnce[Out](ctx, caller, request[In]{op, in}, spec.knownErrors())
			if !errors.Is(err, ErrNotYet) || retries == notYetRetries {
				return out, err
			}
			select {
			case <-time.After(notYetPause):
			case <-ctx.Done():
				return out, err
			}
		}
	}
}

func callOnce[Out, In any](ctx context.Context, caller Caller, r request[In], known []error) (Out, error) {
	var none Out
	encoded, err := encodeWhole(r)
	if err != nil {
		return none, fmt.Errorf("the argument of %q: %w", r.Op.Name, err)
	}
	send := caller.Propose
	if r.Op.Query {
		send = caller.Read
	}
	result, err := send(ctx, encoded)
	if err != nil {
		return none, err
	}
	var reply response[Out]
	if err := decodeStrictly(bytes.NewReader(result), &reply); err != nil {
		return none, fmt.Errorf("%w: the result of %q: %w", coterie.ErrUnknownOutcome, r.Op.Name, err)
	}
	if reply.Failure == nil {
		return reply.Out, nil
	}
	decoded := &replicaError{text: reply.Failure.Text}
	for _, sentinel := range known {
		if slices.Contains(reply.Failure.Is, sentinel.Error()) {
			decoded.wrapped = append(decoded.wrapped, sentinel)
		}
	}
	return none, decoded
}

// replicaError is the error of a handler, as its caller gets it.
type replicaError struct {
	text    string
	wrapped []error
}

func (e *replicaError) Error() string   { return e.text }
func (e *replicaError) Unwrap() []error { return e.wrapped }

func (s *Spec[S]) knownErrors() []error {
	return append([]error{ErrNotYet, coterie.ErrUnknownOutcome}, s.Errors...)
}

func (s *Spec[S]) encodeFailure(err error) []byte {
	f := &failure{Text: err.Error()}
	for _, sentinel := range s.knownErrors() {
		if errors.Is(err, sentinel) {
			f.Is = append(f.Is, sentinel.Error())
		}
	}
	result, _ := json.Marshal(response[struct{}]{Failure: f}) // strings always encode
	return result
}

// NewMachine returns the empty state machine of one node.
func (s *Spec[S]) NewMachine() (coterie.StateMachine, error) {
	if len(s.handlers) == 0 {
		return nil, errors.New("a Spec needs at least one command")
	}
	texts := map[string]bool{}
	for _, sentinel := range s.knownErrors() {
		if texts[sentinel.Error()] {
			return nil, fmt.Errorf("two errors of the Spec have the text %q", sentinel.Error())
		}
		texts[sentinel.Error()] = true
	}
	if err := s.checkType(reflect.TypeFor[S](), map[reflect.Type]bool{}); err != nil {
		return nil, err
	}
	return &machine[S]{spec: s, state: new(S), version: firstVersion}, nil
}

// machine is a coterie.StateMachine, and a Checker, Upgrader and Batcher of package consensus.
type machine[S any] struct {
	spec    *Spec[S]
	state   *S
	version int   // the newest version that the log has switched on
	fatal   error // why this replica must stop
}

// CheckCommand keeps a command out of the log if it would stop the replicas.
func (m *machine[S]) CheckCommand(command []byte) error {
	_, err := m.prepare(command, false, m.spec.version)
	return err
}

func (m *machine[S]) Apply(entry coterie.Entry) []byte {
	if m.fatal != nil || len(entry.Command) == 0 {
		return nil
	}
	run, err := m.prepare(entry.Command, false, m.version)
	if err != nil {
		// Other replicas may know the command. If this replica skipped it, their states would differ.
		m.fatal = fmt.Errorf("entry %d: %w", entry.Index, err)
		return nil
	}
	return run(m.state, entry)
}

// EndBatch stops the node after an unknown command. The node's method Err returns the reason.
func (m *machine[S]) EndBatch(uint64, []byte) error { return m.fatal }

// Query answers an empty query with an empty result, for the readiness probe.
func (m *machine[S]) Query(query []byte) (result []byte, err error) {
	if len(query) == 0 {
		return nil, nil
	}
	defer func() {
		if r := recover(); r != nil { // a query changes nothing, so the state is whole
			slog.Error("a query has panicked", "panic", r, "stack", string(debug.Stack()))
			err = fmt.Errorf("the query has panicked: %v", r)
		}
	}()
	run, err := m.prepare(query, true, m.version)
	if err != nil {
		return nil, err
	}
	return run(m.state, coterie.Entry{}), nil
}

// prepare decodes a command or a query for a cluster at the given version. It reads only the Spec.
func (m *machine[S]) prepare(encoded []byte, isQuery bool, version int) (action[S], error) {
	var r request[json.RawMessage]
	if err := decodeStrictly(bytes.NewReader(encoded), &r); err != nil {
		return nil, err
	}
	switch op := r.Op; {
	case op.Query != isQuery:
		return nil, fmt.Errorf("%q: commands go to Propose, and queries to Read", op.Name)
	case op.Name == "" && op.Version > firstVersion && !isQuery:
		return func(*S, coterie.Entry) []byte {
			m.version = max(m.version, op.Version)
			return nil
		}, m.spec.supports(op.Version)
	case op.Version > version:
		// An old replica gives the same response as a new replica, because it need not know the operation for that.
		err := fmt.Errorf("%w: %q needs version %d on all members", ErrNotYet, op.Name, op.Version)
		return func(*S, coterie.Entry) []byte { return m.spec.encodeFailure(err) }, nil
	case m.spec.handlers[op] == nil:
		return nil, fmt.Errorf("this program has no %q of version %d", op.Name, op.Version)
	default:
		return m.spec.handlers[op](encoded)
	}
}

func (s *Spec[S]) supports(version int) error {
	if version > s.version {
		return fmt.Errorf("the cluster has switched to version %d, and this program has version %d; upgrade this node", version, s.version)
	}
	return nil
}

func (m *machine[S]) Rules() int { return m.spec.version }

func (m *machine[S]) Upgrade() []byte {
	if m.version == m.spec.version {
		return nil
	}
	command, _ := json.Marshal(request[struct{}]{Op: operation{Version: m.spec.version}}) // a number always encodes
	return command
}

// Snapshot only copies the state. The returned function encodes the copy while Apply goes on.
func (m *machine[S]) Snapshot() (func(io.Writer) error, error) {
	frozen := snapshot[*S]{Version: m.version, State: m.state}
	if err := unshare(reflect.ValueOf(&frozen).Elem()); err != nil {
		return nil, err
	}
	return func(w io.Writer) error {
		encoded, err := encodeWhole(frozen)
		if err != nil {
			return err
		}
		_, err = w.Write(encoded)
		return err
	}, nil
}

func (m *machine[S]) Restore(r io.Reader) error {
	var stored snapshot[json.RawMessage]
	if err := decodeStrictly(r, &stored); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	if err := m.spec.supports(stored.Version); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	state := new(S)
	if err := decodeStrictly(bytes.NewReader(stored.State), state); err != nil {
		return fmt.Errorf("the state in the snapshot: %w", err)
	}
	m.state = state
	m.version = stored.Version
	return nil
}

// encodeWhole is json.Marshal, but rejects a value that would come back changed.
func encodeWhole[T any](value T) ([]byte, error) {
	return coterie.Stored[T]{V: value}.MarshalJSON()
}

// decodeStrictly rejects the data that a json.Decoder would drop: unknown fields, and text after the value.
func decodeStrictly(r io.Reader, into any) error {
	decoder := json.NewDecoder(r)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return err
	}
	_, err := decoder.Token()
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case err == nil:
		return errors.New("more than one JSON value")
	default:
		return err
	}
}

// checkType finds at the start the usual mistakes that would otherwise show at a snapshot, perhaps weeks later.
func (s *Spec[S]) checkType(t reflect.Type, seen map[reflect.Type]bool) error {
	if seen[t] {
		return nil
	}
	seen[t] = true
	if own := pointee(t); encodesItself(own) {
		if own != reflect.TypeFor[time.Time]() && !slices.Contains(s.Lossless, own) {
			const advice = "if that keeps all data, list it in Spec.Lossless; wrap a CRDT in a coterie.Stored first"
			return errors.Join(checkOwnEncoding(t), fmt.Errorf("%v has its own encoding; %s", own, advice))
		}
		return checkOwnEncoding(t)
	}
	switch t.Kind() {
	case reflect.Interface, reflect.Func, reflect.Chan, reflect.Complex64, reflect.Complex128:
		return fmt.Errorf("the state holds the type %v, which JSON cannot restore", t)
	case reflect.Map:
		key := reflect.Zero(t.Key())
		if key.Kind() != reflect.String && !key.CanInt() && !key.CanUint() && !encodesItself(key.Type()) {
			return fmt.Errorf("the key of %v must be a string or an integer, or have MarshalText and UnmarshalText", t)
		}
		return s.checkType(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return s.checkType(t.Elem(), seen)
	case reflect.Struct:
		var errs []error
		for field := range t.Fields() {
			errs = append(errs, checkTag(t, field), s.checkType(field.Type, seen))
		}
		return errors.Join(errs...)
	default:
		return nil
	}
}

func encodesItself(t reflect.Type) bool {
	pointer := reflect.PointerTo(t)
	return pointer.Implements(reflect.TypeFor[json.Unmarshaler]()) || pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// pointee returns the type to which a pointer points, and each other type itself.
func pointee(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// checkOwnEncoding takes a type with its own encoding, or a pointer to it.
func checkOwnEncoding(t reflect.Type) error {
	if !t.Implements(reflect.TypeFor[json.Marshaler]()) && !t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
		return fmt.Errorf("the type %v has no MarshalJSON or MarshalText; if its pointer has one, store the pointer", t)
	}
	t = pointee(t)
	if t.Kind() != reflect.Struct {
		return nil
	}
	for field := range t.Fields() {
		// The embedded encoding would drop the other fields, or decode into a nil pointer.
		harmful := t.NumField() > 1 || field.Type.Kind() == reflect.Pointer
		if field.Anonymous && encodesItself(pointee(field.Type)) && harmful {
			return fmt.Errorf("%v embeds %v, whose encoding cannot restore the struct; give that field a name", t, field.Type)
		}
	}
	return nil
}

// checkTag demands that a zero field is absent from snapshots, so that the previous version can read them until the switch.
func checkTag(t reflect.Type, field reflect.StructField) error {
	want := "omitzero" // with omitempty, an empty map would come back as nil
	if field.Type.Kind() == reflect.Pointer && encodesItself(field.Type.Elem()) {
		want = "omitempty" // with omitzero, a pointer to a zero time would come back as nil
	}
	_, options, _ := strings.Cut(field.Tag.Get("json"), ",")
	if !field.IsExported() || options != want {
		return fmt.Errorf("the field %s of %v must be exported, and have only the option `json:\",%s\"`; if the type is not yours, store another type",
			field.Name, t, want)
	}
	return nil
}

// unshare replaces the pointers, slices and maps in a value by deep copies. A function that is written by hand could forget a new field.
func unshare(v reflect.Value) error {
	if isFlat(v.Type()) || v.IsZero() {
		return nil
	}
	if encodesItself(v.Type()) {
		return unshareByJSON(v) // only the type knows its hidden fields
	}
	switch v.Kind() {
	case reflect.Map:
		return unshareMap(v)
	case reflect.Pointer:
		copied := reflect.New(v.Type().Elem())
		copied.Elem().Set(v.Elem())
		v.Set(copied)
		return unshare(copied.Elem())
	case reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		if isFlat(v.Type().Elem()) {
			return nil
		}
		return unshareParts(v.Len(), v.Index)
	case reflect.Array:
		return unshareParts(v.Len(), v.Index)
	default:
		return unshareParts(v.NumField(), v.Field)
	}
}

// isFlat reports whether an assignment is enough to copy the type. It does not look into structs.
func isFlat(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Map, reflect.Pointer, reflect.Slice:
		return false
	case reflect.String:
		return t.NumMethod() == 0 || !encodesItself(t) // only unshareByJSON finds invalid UTF-8 in such a type
	case reflect.Array:
		return isFlat(t.Elem())
	case reflect.Struct:
		return t == reflect.TypeFor[time.Time]()
	default:
		return true
	}
}

func unshareParts(count int, part func(int) reflect.Value) error {
	for i := range count {
		if err := unshare(part(i)); err != nil {
			return err
		}
	}
	return nil
}

func unshareMap(v reflect.Value) error {
	copied := reflect.MakeMapWithSize(v.Type(), v.Len())
	key, element := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
	for entry := v.MapRange(); entry.Next(); {
		key.SetIterKey(entry)
		element.SetIterValue(entry)
		if err := unshare(element); err != nil {
			return err
		}
		copied.SetMapIndex(key, element)
	}
	v.Set(copied)
	return nil
}

func unshareByJSON(v reflect.Value) error {
	encoded, err := json.Marshal(v.Addr().Interface())
	if err != nil {
		return err
	}
	// Package json writes this escape only in place of invalid UTF-8. An escaped backslash does not begin it.
	if strings.Contains(strings.ReplaceAll(string(encoded), `\\`, ""), `\ufffd`) {
		return fmt.Errorf("%w: a %v in the state holds invalid UTF-8", errors.ErrUnsupported, v.Type())
	}
	v.SetZero()
	return json.Unmarshal(encoded, v.Addr().Interface())
}
