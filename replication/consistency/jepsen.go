package consistency

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// jepsenOp is one line of a Jepsen history: the start or the end of an operation.
type jepsenOp struct {
	process int
	kind    ednKeyword // invoke, ok, fail or info
	f       ednKeyword
	key     any
	value   any
	time    time.Duration
}

// ReadJepsenRegisters reads a history of registers in the EDN of Jepsen (github.com/jepsen-io/jepsen): operations :read,
// :write, :append and :cas, as maps one after the other or in a vector. A value that is a pair is one of independent
// keys; a :key may stand beside it too. Values become text, nil the empty text, so that CASRegister("") is its model.
// Operations of the nemesis, whose :process is a keyword, are left out. An :info is of unknown outcome, a :fail did not
// happen. An entry that is not understood is an ErrHistory.
func ReadJepsenRegisters(r io.Reader) (History[Access[string], Answer[string]], error) {
	ops, err := readJepsen(r)
	if err != nil {
		return nil, err
	}
	return pair(ops, registerIn, registerOut, false)
}

// ReadJepsenTxns reads a history of transactions in the EDN of Jepsen's list-append and rw-register workloads. The
// operations are :txn, and their values are steps [:append k v], [:w k v] and [:r k v].
func ReadJepsenTxns(r io.Reader) (TxnHistory, error) {
	ops, err := readJepsen(r)
	if err != nil {
		return nil, err
	}
	return pair(ops, txnIn, func(op jepsenOp, in []TxnOp) (TxnOut, error) {
		steps, err := txnIn(op)
		if op.kind == "fail" {
			return TxnOut{Ops: in, Aborted: true}, nil
		}
		return TxnOut{Ops: steps}, err
	}, true)
}

// ReadJepsenMultiRegister reads a history of Knossos' multi-register: operations :txn whose values are steps
// [:read k v] and [:write k v], or [:r k v] and [:w k v]. Values become text, nil the empty text. The model is
// MultiRegister with the value that all registers hold at first.
func ReadJepsenMultiRegister(r io.Reader) (History[[]Access[string], []string], error) {
	ops, err := readJepsen(r)
	if err != nil {
		return nil, err
	}
	return pair(ops, multiIn, func(op jepsenOp, in []Access[string]) ([]string, error) {
		steps, err := multiIn(op)
		if err == nil && !slices.EqualFunc(steps, in, func(a, b Access[string]) bool { return a.Kind == b.Kind && a.Key == b.Key }) {
			err = fmt.Errorf("other steps than were invoked: %.60s", ednText(op.value))
		}
		values := make([]string, len(steps))
		for i, step := range steps {
			values[i] = step.Value
		}
		return values, err
	}, false)
}

// multiIn reads the steps of an operation on several registers. A read has the value that was read.
func multiIn(op jepsenOp) ([]Access[string], error) {
	steps, ok := op.value.([]any)
	if op.f != "txn" || !ok {
		return nil, fmt.Errorf("no :txn with steps: :%s %.60s", op.f, ednText(op.value))
	}
	accesses := make([]Access[string], 0, len(steps))
	for _, s := range steps {
		step, ok := s.([]any)
		if !ok || len(step) != 3 {
			return nil, fmt.Errorf("a step is not a triple: %.60s", ednText(s))
		}
		a := Access[string]{Key: ednText(step[1]), Value: ednText(step[2])}
		switch f, _ := step[0].(ednKeyword); f {
		case "read", "r":
		case "write", "w":
			a.Kind = Write
		default:
			return nil, fmt.Errorf("unknown step: %.60s", ednText(s))
		}
		accesses = append(accesses, a)
	}
	return accesses, nil
}

// held is the value of a register that stands for a taken lock.
const held = "held"

// ReadJepsenMutex reads a history of Knossos' mutex: operations :acquire and :release. A lock is read as a register that
// is "" while the lock is free: to acquire sets it from "" to "held", to release sets it back. The model is
// CASRegister("").
func ReadJepsenMutex(r io.Reader) (History[Access[string], Answer[string]], error) {
	ops, err := readJepsen(r)
	if err != nil {
		return nil, err
	}
	return pair(ops, func(op jepsenOp) (Access[string], error) {
		key, _ := op.split()
		in := Access[string]{Kind: CompareAndSet, Key: ednText(key)}
		switch op.f {
		case "acquire":
			in.Value = held
		case "release":
			in.Old = held
		default:
			return in, fmt.Errorf("unknown operation :%s", op.f)
		}
		return in, nil
	}, func(jepsenOp, Access[string]) (Answer[string], error) { return Answer[string]{OK: true}, nil }, false)
}

// ReadPorcupineLog reads the text logs of porcupine's tests (github.com/anishathalye/porcupine, test_data). A log has
// either lines of jepsen.util for one register, or the maps of porcupine's key-value store. In the lines of
// jepsen.util, a :fail of a :cas means that the register held another value. Lines of other loggers are left out; a
// line in another form is an ErrHistory. The model is CASRegister("") or KV().
func ReadPorcupineLog(r io.Reader) (History[Access[string], Answer[string]], error) {
	var ops []jepsenOp
	err := eachLine(r, func(n int, line []byte) error {
		op, ok, err := porcupineLine(string(line))
		if err != nil {
			return fmt.Errorf("%w (line %d of the log)", err, n)
		}
		if ok {
			ops = append(ops, op)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for i := range ops {
		if op := &ops[i]; op.kind == "fail" && op.f == "cas" {
			op.kind = "refused"
		}
	}
	return pair(ops, registerIn, registerOut, false)
}

var (
	// utilLine is an operation as jepsen.util logs it: process, type, function and value.
	utilLine = regexp.MustCompile(`jepsen\.util(?:\s+-)?\s+(\S+)\s+:(\S+)\s+:(\S+)(?:\s+(.*))?$`)
	// otherLine is a line of another logger.
	otherLine = regexp.MustCompile(`^(\S+\s+){0,4}(TRACE|DEBUG|INFO|WARN|ERROR|FATAL)\s`)
)

func porcupineLine(line string) (op jepsenOp, ok bool, err error) {
	line = strings.TrimSpace(line)
	switch {
	case line == "":
		return op, false, nil
	case line[0] == '{':
		reader := ednReader{text: line}
		v, err := reader.value()
		if err != nil {
			return op, false, err
		}
		if err := reader.end(); err != nil {
			return op, false, err
		}
		return jepsenEntry(v)
	}
	fields := utilLine.FindStringSubmatch(line)
	if fields == nil {
		if !otherLine.MatchString(line) || strings.Contains(line, "jepsen.util") || strings.Contains(line, ":invoke") {
			return op, false, fmt.Errorf("%w: a line in an unknown form: %.80s", ErrHistory, line)
		}
		return op, false, nil
	}
	if strings.HasPrefix(fields[1], ":") {
		return op, false, nil // the nemesis
	}
	if op.process, err = strconv.Atoi(fields[1]); err != nil {
		return op, false, fmt.Errorf("%w: process %q is not a number", ErrHistory, fields[1])
	}
	op.kind, op.f = ednKeyword(fields[2]), ednKeyword(fields[3])
	if fields[4] != "" {
		reader := ednReader{text: fields[4]}
		op.value, err = reader.value()
		if err == nil && op.kind != "fail" && op.kind != "info" { // these two may name an error after the value
			err = reader.end()
		}
	}
	return op, err == nil, err
}

// readJepsen reads all entries of clients.
func readJepsen(r io.Reader) ([]jepsenOp, error) {
	plain, err := plainText(r)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(plain)
	if err != nil {
		return nil, fmt.Errorf("consistency: reading a history: %w", err)
	}
	reader := ednReader{text: string(text)}
	var ops []jepsenOp
	take := func(v any) error {
		op, ok, err := jepsenEntry(v)
		if ok {
			ops = append(ops, op)
		}
		return err
	}
	for {
		ok, err := reader.more()
		if err != nil {
			return nil, err
		}
		if !ok {
			return ops, nil
		}
		v, err := reader.value()
		if err != nil {
			return nil, err
		}
		entries, many := v.([]any)
		if !many {
			entries = []any{v}
		}
		for _, e := range entries {
			if err := take(e); err != nil {
				return nil, err
			}
		}
	}
}

// jepsenEntry takes an entry apart; ok is false for an entry of the nemesis.
func jepsenEntry(v any) (op jepsenOp, ok bool, err error) {
	m, isMap := v.(ednMap)
	if !isMap {
		return op, false, fmt.Errorf("%w: an entry is not a map: %.60s", ErrHistory, ednText(v))
	}
	process, isClient := m.get("process").(int64)
	if _, isNemesis := m.get("process").(ednKeyword); isNemesis {
		return op, false, nil
	}
	if !isClient {
		return op, false, fmt.Errorf("%w: an entry whose :process is not a number: %.60s", ErrHistory, ednText(v))
	}
	kind, isKind := m.get("type").(ednKeyword)
	f, isF := m.get("f").(ednKeyword)
	if !isKind || !isF {
		return op, false, fmt.Errorf("%w: an entry without :type or :f: %.60s", ErrHistory, ednText(v))
	}
	op = jepsenOp{process: int(process), kind: kind, f: f, key: m.get("key"), value: m.get("value")}
	if at, ok := m.get("time").(int64); ok {
		op.time = time.Duration(at)
	}
	return op, true, nil
}

// pair joins starts and ends. Entries are in order whatever their times say. With aborts, operations that failed are
// kept: they should have left no trace.
func pair[In, Out any](ops []jepsenOp, in func(jepsenOp) (In, error), out func(jepsenOp, In) (Out, error), aborts bool) (History[In, Out], error) {
	var h History[In, Out]
	var failed []bool
	var called []ednKeyword // the :f of each of h
	open := make(map[int]int)
	last := time.Duration(-1)
	for i, op := range ops {
		last = max(last+1, op.time)
		if op.kind == "invoke" {
			if n, busy := open[op.process]; busy {
				h[n].Unknown = true // its end is missing
			}
			input, err := in(op)
			if err != nil {
				return nil, fmt.Errorf("%w: entry %d: %w", ErrHistory, i, err)
			}
			open[op.process] = len(h)
			h = append(h, Operation[In, Out]{Client: op.process, In: input, Call: last})
			failed, called = append(failed, false), append(called, op.f)
			continue
		}
		n, ok := open[op.process]
		if !ok {
			return nil, fmt.Errorf("%w: entry %d ends an operation of process %d, which has none", ErrHistory, i, op.process)
		}
		if op.f != called[n] {
			return nil, fmt.Errorf("%w: entry %d ends a :%s of process %d, which has invoked a :%s", ErrHistory, i, op.f, op.process, called[n])
		}
		delete(open, op.process)
		switch op.kind {
		case "info":
			h[n].Unknown = true
			continue
		case "fail":
			failed[n] = !aborts
		case "ok", "refused":
		default:
			return nil, fmt.Errorf("%w: entry %d has type %s", ErrHistory, i, op.kind)
		}
		h[n].Return = last
		if failed[n] {
			continue
		}
		response, err := out(op, h[n].In)
		if err != nil {
			return nil, fmt.Errorf("%w: entry %d: %w", ErrHistory, i, err)
		}
		h[n].Out = response
	}
	for _, n := range open {
		h[n].Unknown = true
	}
	kept := h[:0]
	for n, op := range h {
		if !failed[n] {
			kept = append(kept, op)
		}
	}
	return kept, kept.Validate()
}

// registerIn reads a request to a register.
func registerIn(op jepsenOp) (Access[string], error) {
	key, value := op.split()
	in := Access[string]{Key: ednText(key)}
	switch op.f {
	case "read", "get":
		return in, nil
	case "write", "put":
		in.Kind, in.Value = Write, ednText(value)
		return in, nil
	case "append":
		in.Kind, in.Value = Append, ednText(value)
		return in, nil
	case "cas":
		v, ok := value.([]any)
		if !ok || len(v) != 2 {
			return in, fmt.Errorf("the value of a :cas is not a pair: %.60s", ednText(value))
		}
		in.Kind, in.Old, in.Value = CompareAndSet, ednText(v[0]), ednText(v[1])
		return in, nil
	}
	return in, fmt.Errorf("unknown operation :%s", op.f)
}

func registerOut(op jepsenOp, in Access[string]) (Answer[string], error) {
	switch in.Kind {
	case Read:
		key, value := op.split()
		if key != nil && ednText(key) != in.Key {
			return Answer[string]{}, fmt.Errorf("a read of key %q is answered for key %q", in.Key, ednText(key))
		}
		return Answer[string]{Value: ednText(value)}, nil
	case CompareAndSet:
		return Answer[string]{OK: op.kind == "ok"}, nil
	case Write, Append:
	}
	return Answer[string]{}, nil
}

// split returns the key and the value of an entry, whose value may be a pair of both.
func (op jepsenOp) split() (key, value any) {
	pair, ok := op.value.([]any)
	if op.key != nil || !ok || len(pair) != 2 {
		return op.key, op.value
	}
	if _, nested := pair[1].([]any); op.f == "cas" && !nested {
		return nil, op.value
	}
	return pair[0], pair[1]
}

// txnIn reads the steps of a transaction.
func txnIn(op jepsenOp) ([]TxnOp, error) {
	steps, ok := op.value.([]any)
	if op.f != "txn" || !ok {
		return nil, fmt.Errorf("no :txn with steps: :%s %.60s", op.f, ednText(op.value))
	}
	ops := make([]TxnOp, 0, len(steps))
	for _, s := range steps {
		step, ok := s.([]any)
		if !ok || len(step) != 3 {
			return nil, fmt.Errorf("a step is not a triple: %.60s", ednText(s))
		}
		f, _ := step[0].(ednKeyword)
		t := TxnOp{Key: ednText(step[1])}
		n, isInt := step[2].(int64)
		switch list, isList := step[2].([]any); {
		case (f == "append" || f == "w") && isInt:
			t.Kind, t.Value = Write, n
			if f == "append" {
				t.Kind = Append
			}
		case f == "r" && isInt:
			t.Value = n
		case f == "r" && step[2] == nil:
		case f == "r" && isList:
			t.List = make([]int64, len(list))
			for i, v := range list {
				if t.List[i], isInt = v.(int64); !isInt {
					return nil, fmt.Errorf("a list of more than integers: %.60s", ednText(step[2]))
				}
			}
		default:
			return nil, fmt.Errorf("unknown step: %.60s", ednText(s))
		}
		ops = append(ops, t)
	}
	return ops, nil
}
