package main

// This file turns a Go struct and its methods into a replicated state machine. It knows nothing of the application, so copy it
// unchanged. The file bank.go shows its use.
//
// Rules for the state:
//   - Its zero value is the empty state, so a command makes a map before the first write.
//   - Each field, at any depth, is exported, is not an interface, and has the tag `json:",omitzero"`. NewMachine checks that.
//   - No two parts of it share a pointer, a map or a slice. A restored snapshot would hold two copies.
//   - A type with its own JSON encoding, such as time.Time, needs no tags. That encoding must keep all that the commands use,
//     so store times in UTC. If the type hides a pointer, replace its values, and never change them in place.
//   - JSON must hold each value. NaN, an infinity or invalid UTF-8 fails each snapshot, until a command replaces that value.
//     The node logs an error, its log grows, and a member with an empty disk cannot catch up.
//   - A snapshot copies the state while Apply waits, and encodes the copy while Apply goes on. Plan for six times the state's memory.
//
// Rules for a command:
//   - It is deterministic. It takes the time from the entry, and no result depends on the order of a map.
//   - It checks before it writes, because its error undoes nothing.
//   - It must not panic. That would end each node, and again at each restart, until you deploy a fix.
//
// Rules for the next version of your program:
//   - A released command keeps its name, its effect, and the fields of its argument and result, because each start replays the log.
//     A changed effect makes the replicas diverge silently. The node's method CompareStates finds that.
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

	// A new cluster switches its version on just after its first election. So a call tries again before it returns ErrNotYet.
	notYetRetries = 10
	notYetPause   = 100 * time.Millisecond
)

// Spec describes a state machine with the state S. Register all commands and queries before the first call of NewMachine.
type Spec[S any] struct {
	// Errors lists the errors that errors.Is finds on each node. Their texts identify them, and must differ.
	// Of each other error only the text travels, so errors.As does not find it.
	Errors []error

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
	if err := checkStateType(reflect.TypeFor[S](), map[reflect.Type]bool{}); err != nil {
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

// checkStateType finds at the start the usual mistakes that would otherwise show at a snapshot, perhaps weeks later.
func checkStateType(t reflect.Type, seen map[reflect.Type]bool) error {
	if seen[t] || encodesItself(t) {
		return nil
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Interface, reflect.Func, reflect.Chan, reflect.Complex64, reflect.Complex128:
		return fmt.Errorf("the state holds the type %v, which JSON cannot restore", t)
	case reflect.Map:
		sample := reflect.MakeMap(t)
		sample.SetMapIndex(reflect.Zero(t.Key()), reflect.Zero(t.Elem()))
		if err := copyByJSON(reflect.New(t), sample); err != nil {
			return fmt.Errorf("the state holds the type %v, which JSON cannot restore: %w", t, err)
		}
		return checkStateType(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return checkStateType(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if err := errors.Join(checkTag(t, field), checkStateType(field.Type, seen)); err != nil {
				return err
			}
		}
	}
	return nil
}

func encodesItself(t reflect.Type) bool {
	pointer := reflect.PointerTo(t)
	return pointer.Implements(reflect.TypeFor[json.Unmarshaler]()) || pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// checkTag demands that a zero field is absent from snapshots, so that the previous version can read them until the switch.
func checkTag(t reflect.Type, field reflect.StructField) error {
	want := "omitzero" // with omitempty, an empty map would come back as nil
	if field.Type.Kind() == reflect.Pointer && encodesItself(field.Type.Elem()) {
		want = "omitempty" // with omitzero, a pointer to a zero time would come back as nil
	}
	_, options, _ := strings.Cut(field.Tag.Get("json"), ",")
	if !field.IsExported() || options != want {
		return fmt.Errorf("the field %s of %v must be exported, and have the tag `json:\",%s\"`; if the type is not yours, store another type",
			field.Name, t, want)
	}
	return nil
}

// unshare replaces the pointers, slices and maps in a value by deep copies. A function that is written by hand could forget a new field.
func unshare(v reflect.Value) error {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		return unshareStruct(v)
	case kind == reflect.Array:
		return unshareElements(v)
	case kind == reflect.Slice && !v.IsNil():
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		return unshareElements(v)
	case kind == reflect.Map && !v.IsNil():
		return unshareMap(v)
	case kind == reflect.Pointer && !v.IsNil():
		copied := reflect.New(v.Type().Elem())
		copied.Elem().Set(v.Elem())
		v.Set(copied)
		return unshare(copied.Elem())
	}
	return nil
}

func unshareElements(v reflect.Value) error {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		return nil // only saves time
	}
	for i := range v.Len() {
		if err := unshare(v.Index(i)); err != nil {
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

func unshareStruct(v reflect.Value) error {
	for i := range v.NumField() {
		if field := v.Field(i); field.CanSet() {
			if err := unshare(field); err != nil {
				return err
			}
		} else if holdsCollection(field) { // as big.Int does; only the type's own encoding reaches that field
			copied := reflect.New(v.Type())
			err := copyByJSON(copied, v.Addr())
			v.Set(copied.Elem())
			return err
		}
	}
	return nil
}

func holdsCollection(v reflect.Value) bool {
	if v.Kind() == reflect.Struct {
		for i := range v.NumField() {
			if holdsCollection(v.Field(i)) {
				return true
			}
		}
	}
	return v.Kind() == reflect.Slice || v.Kind() == reflect.Map
}

func copyByJSON(pointer, from reflect.Value) error {
	encoded, err := json.Marshal(from.Interface())
	if err != nil {
		return err
	}
	return json.Unmarshal(encoded, pointer.Interface())
}
