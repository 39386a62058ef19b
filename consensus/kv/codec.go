package kv

import (
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
)

// A command, a query and a response begin with the format byte and a kind.
const format = 1

// The kinds of a command.
const (
	cmdTxn = iota + 1
	cmdGrant
	cmdKeepAlive
	cmdRevoke
	cmdCompact

	cmdGrace   = 14 // a leader proposes it
	cmdRestore = 15

	// cmdSettle is proposed by a leader, not by a client. The kinds between are free for newer clients.
	cmdSettle = 16
)

// A newer version gives a command another format, or another kind. Bytes beyond these bounds are no command of any
// version. They may be an arbitrary text that a client proposed, for example. Every Store answers them with a fault.
const (
	lastFormat = 15
	lastKind   = 31
)

// newer returns a *coterie.FormatError if a newer version of this package has made the command.
func newer(b []byte) *coterie.FormatError {
	switch {
	case len(b) < 2 || b[0] == 0 || b[0] > lastFormat:
	case b[0] > format:
		return &coterie.FormatError{What: "kv command", Got: b[0], Max: format}
	case b[1] > cmdCompact && b[1] <= lastKind && (b[1] < cmdGrace || b[1] > cmdSettle):
		return &coterie.FormatError{What: "kind of kv command", Got: b[1], Max: cmdCompact}
	}
	return nil
}

// The kinds of a query. A retired number must stay free: a client that still sends it must get an error, not another response.
const (
	queryGet = iota + 1
	_        // retired
	queryTurn
	queryLease
	queryStatus
	_ // retired
	queryPin
	queryPage
	queryUnpin
	queryFollow    // the next events of a watch; a response can end within a revision
	queryLeaseKeys // the keys of a lease, for a Guard
)

// The kinds of an Op.
const (
	opPut = iota + 1
	opDelete
	opGet
	opRollback
)

// command is one of the log.
type command struct {
	kind     byte
	txn      Txn
	lease    uint64
	ttl      time.Duration
	revision uint64
	bounds   bounds
	grace    time.Duration
	chunk    dump.Chunk
}

func start(kind byte) []byte { return append(make([]byte, 0, 128), format, kind) }

// reader takes a command or a query apart. The keys of a short input are parts of one copy of it. Clone a key to keep
// it for long.
type reader struct {
	wire.Reader
	text string // the whole input, if it is short
}

func newReader(b []byte) reader {
	r := reader{Reader: wire.NewReader(b)}
	if len(b) <= maxText {
		r.text = string(b)
	}
	return r
}

// maxText is how long a command is at most whose keys are copied at once: values would be copied with them.
const maxText = 512

// key takes a key, which is short enough.
func (r *reader) key() string {
	b := r.Bytes()
	if len(b) > MaxKeyBytes {
		r.Fail("key of %d bytes", len(b))
	}
	if r.text == "" {
		return string(b)
	}
	end := len(r.text) - r.Len()
	return r.text[end-len(b) : end]
}

func appendSpan(b []byte, s Span) []byte {
	return wire.AppendString(wire.AppendString(b, s.From), s.To)
}

func readSpan(r *reader) Span { return Span{From: r.key(), To: r.key()} }

func (p Put) appendTo(b []byte) []byte {
	b = wire.AppendString(append(b, opPut), p.Key)
	b = wire.AppendUvarint(wire.AppendBytes(b, p.Value), p.Lease)
	return wire.AppendBool(b, p.Sequential)
}

func (d Delete) appendTo(b []byte) []byte { return appendSpan(append(b, opDelete), d.Span) }

func (o Rollback) appendTo(b []byte) []byte {
	return wire.AppendUvarint(appendSpan(append(b, opRollback), o.Span), o.Revision)
}

func (DeleteAll) appendTo(b []byte) []byte { return Delete{}.appendTo(b) }

func (o RollbackAll) appendTo(b []byte) []byte { return Rollback{Revision: o.Revision}.appendTo(b) }

func (g Get) appendTo(b []byte) []byte { return g.append(append(b, opGet)) }

func (g Get) append(b []byte) []byte {
	b = wire.AppendUvarint(appendSpan(b, g.Span), g.Revision)
	b = wire.AppendUvarint(b, uint64(max(g.Limit, 0)))
	b = wire.AppendBool(b, g.KeysOnly)
	b = wire.AppendBool(b, g.CountOnly)
	return wire.AppendBool(b, g.Descending)
}

func readGet(r *reader) Get {
	return Get{
		Span: readSpan(r), Revision: r.Uvarint(), Limit: r.Int(1 << 30), KeysOnly: r.Bool(), CountOnly: r.Bool(), Descending: r.Bool(),
	}
}

func readOp(r *reader) Op {
	switch kind := r.Byte(); kind {
	case opPut:
		return Put{Key: r.key(), Value: r.Bytes(), Lease: r.Uvarint(), Sequential: r.Bool()}
	case opDelete:
		return Delete{Span: readSpan(r)}
	case opGet:
		return readGet(r)
	case opRollback:
		o := Rollback{Span: readSpan(r), Revision: r.Uvarint()}
		if o.Revision == 0 {
			r.Fail("rollback to no revision")
		}
		return o
	default:
		r.Fail("act of kind %d", kind)
		return nil
	}
}

func appendOps(b []byte, ops []Op) []byte {
	b = wire.AppendUvarint(b, uint64(len(ops)))
	for _, o := range ops {
		b = o.appendTo(b)
	}
	return b
}

func readOps(r *reader) []Op {
	n := bounded(r, r.Count(2))
	ops := make([]Op, 0, n)
	for range n {
		ops = append(ops, readOp(r))
	}
	return ops
}

func bounded(r *reader, n int) int {
	if n > MaxOps {
		r.Fail("%d of at most %d", n, MaxOps)
		return 0
	}
	return n
}

func (c *Compare) appendTo(b []byte) []byte {
	b = appendSpan(wire.AppendString(b, c.Key), c.Span)
	b = wire.AppendUvarint(append(b, byte(c.Field), byte(c.Is)), c.Number)
	return wire.AppendBytes(b, c.Bytes)
}

func readCompare(r *reader) Compare {
	c := Compare{Key: r.key(), Span: readSpan(r), Field: Field(r.Byte()), Is: Relation(r.Byte()), Number: r.Uvarint(), Bytes: r.Bytes()}
	if c.Field < FieldCreate || c.Field > FieldCount {
		r.Fail("field %d", c.Field)
	}
	if c.Is < Equal || c.Is > Greater {
		r.Fail("relation %d", c.Is)
	}
	return c
}

func (t Txn) encode() []byte {
	b := wire.AppendUvarint(start(cmdTxn), uint64(len(t.If)))
	for i := range t.If {
		b = t.If[i].appendTo(b)
	}
	return appendOps(appendOps(b, t.Then), t.Else)
}

// Command returns the transaction as a command of a Store, for callers without a Client, such as a simulation. The
// error is ErrBadCommand if a Store would reject the command, or if a [Compare], [Delete] or [Rollback] does not name its keys.
func (t Txn) Command() ([]byte, error) {
	if err := t.check(); err != nil {
		return nil, err
	}
	command := t.encode()
	if _, err := readCommand(command); err != nil {
		return nil, err
	}
	return command, nil
}

// ReadTxnResult decodes the response of a Store to a [Txn.Command]. If the Store has rejected the command, it returns that error.
func ReadTxnResult(response []byte) (TxnResult, error) {
	r, revision, err := readReply(response)
	if err != nil {
		return TxnResult{}, err
	}
	return readTxnResult(&r, revision)
}

func readTxn(r *reader) (t Txn) {
	n := bounded(r, r.Count(8))
	t.If = make([]Compare, 0, n)
	for range n {
		t.If = append(t.If, readCompare(r))
	}
	t.Then, t.Else = readOps(r), readOps(r)
	return t
}

// begin takes the format byte and the kind.
func begin(r *wire.Reader, what string) (kind byte, err error) {
	_, err = r.Format(format, what)
	return r.Byte(), err
}

func readCommand(b []byte) (command, error) {
	r := newReader(b)
	kind, err := begin(&r.Reader, "kv command")
	if err != nil {
		return command{}, err
	}
	c := command{kind: kind}
	switch kind {
	case cmdTxn:
		c.txn = readTxn(&r)
	case cmdGrant:
		if c.ttl = time.Duration(r.Varint()); c.ttl <= 0 || c.ttl > MaxTTL {
			r.Fail("TTL %v", c.ttl)
		}
	case cmdKeepAlive, cmdRevoke:
		c.lease = r.Uvarint()
	case cmdCompact:
		c.revision = r.Uvarint()
	case cmdRestore:
		c.chunk = dump.ReadChunk(&r.Reader)
	case cmdGrace:
		c.grace = time.Duration(r.Int64(int64(MaxTTL)))
	case cmdSettle:
		c.bounds = readBounds(&r.Reader)
	default:
		r.Fail("command of kind %d", kind)
	}
	if err := r.Done(); err != nil {
		return command{}, fmt.Errorf("%w: %w", ErrBadCommand, err)
	}
	return c, nil
}

// query is one of a Read. wait is how long a replica that can may wait for a response that is worth it.
type query struct {
	kind   byte
	brief  bool // see briefFlag
	wait   time.Duration
	get    Get
	span   Span // the keys of a watch
	from   position
	digest digest // the watcher's digest of the span, before the revision of from
	turn   Turn
	lease  uint64
	page   page
}

func (q *query) encode() []byte {
	kind := q.kind
	if q.brief {
		kind |= briefFlag
	}
	b := wire.AppendUvarint(start(kind), uint64(q.wait/time.Millisecond))
	switch q.kind {
	case queryGet:
		b = q.get.append(b)
	case queryFollow:
		b = wire.AppendUvarint(appendSpan(b, q.span), q.from.revision)
		b = wire.AppendUvarint(b, uint64(q.from.skip))
		b = wire.AppendUint64(b, uint64(q.digest))
	case queryTurn:
		b = wire.AppendString(b, q.turn.Key)
		b = wire.AppendUvarint(b, uint64(max(q.turn.Below, 1)))
		b = wire.AppendUvarint(b, q.turn.Revision)
		b = wire.AppendUvarint(b, uint64(len(q.turn.Spans)))
		for _, s := range q.turn.Spans {
			b = appendSpan(b, s)
		}
	case queryLease, queryLeaseKeys:
		b = wire.AppendUvarint(b, q.lease)
	case queryPin, queryPage, queryUnpin:
		b = q.page.append(b)
	}
	return b
}

// maxWait bounds how long one query waits.
const maxWait = time.Minute

func readQuery(b []byte) (query, error) {
	r := newReader(b)
	kind, err := begin(&r.Reader, "kv query")
	if err != nil {
		return query{}, err
	}
	q := query{kind: kind, wait: time.Duration(r.Int(int(maxWait/time.Millisecond))) * time.Millisecond}
	if kind == queryGet|briefFlag || kind == queryFollow|briefFlag {
		kind &^= briefFlag
		q.kind, q.brief = kind, true
	}
	switch kind {
	case queryGet:
		q.get = readGet(&r)
	case queryFollow:
		q.span, q.from = readSpan(&r), position{revision: r.Uvarint(), skip: r.Int(wire.MaxCount)}
		q.digest = digest(r.Uint64())
	case queryTurn:
		q.turn = Turn{Key: r.key(), Below: r.Int(1 << 20), Revision: r.Uvarint()}
		for range bounded(&r, r.Count(2)) {
			q.turn.Spans = append(q.turn.Spans, readSpan(&r))
		}
	case queryLease, queryLeaseKeys:
		q.lease = r.Uvarint()
	case queryPin, queryPage, queryUnpin:
		q.page = readPage(&r.Reader)
	case queryStatus:
	default:
		r.Fail("query of kind %d", kind)
	}
	if err := r.Done(); err != nil {
		return query{}, fmt.Errorf("%w: %w", ErrBadCommand, err)
	}
	return q, nil
}

// A response is: format | 0 | revision | what the kind has, or: format | number of the fault | revision | its fields.
var faults = []error{
	1: ErrCompacted, 2: ErrFuture, 3: ErrNoLease, 4: ErrInvalid, 5: ErrFull, faultBadCommand: ErrBadCommand, 7: backup.ErrNotEmpty,
	8: ErrReplaced,    // only in responses to queryFollow
	9: errLargeResult, // only in responses of Store.ApplyWithin
}

var errLargeResult = fmt.Errorf("kv: the result of the transaction is %w", coterie.ErrTooLarge)

const faultBadCommand = 6

// answer begins a response.
func answer(revision uint64) []byte {
	return wire.AppendUvarint(append(make([]byte, 0, 64), format, 0), revision)
}

func appendFault(revision uint64, err error) []byte {
	number := faultBadCommand // an error without a number of its own counts as a bad command
	for i := 1; i < len(faults); i++ {
		if errors.Is(err, faults[i]) {
			number = i
			break
		}
	}
	b := wire.AppendUvarint([]byte{format, byte(number)}, revision)
	b = wire.AppendString(b, err.Error())
	if c := (*CompactedError)(nil); errors.As(err, &c) {
		b = wire.AppendUvarint(wire.AppendUvarint(b, c.Asked), c.Oldest)
	}
	return b
}

// readReply takes the beginning of a response; its fault is the error.
func readReply(b []byte) (r wire.Reader, revision uint64, err error) {
	r = wire.NewReader(b)
	number, err := begin(&r, "kv answer")
	if err != nil {
		return r, 0, err
	}
	revision = r.Uvarint()
	if r.Err() != nil || number == 0 {
		return r, revision, wrong(r.Err())
	}
	text := r.String()
	if int(number) >= len(faults) {
		return r, revision, fmt.Errorf("kv: %s", text)
	}
	fault := faults[number]
	if errors.Is(fault, ErrCompacted) {
		fault = &CompactedError{Asked: r.Uvarint(), Oldest: r.Uvarint()}
		text = ""
	}
	if err := r.Done(); err != nil {
		return r, revision, wrong(err)
	}
	if text == "" || text == fault.Error() {
		return r, revision, fault
	}
	return r, revision, &remoteError{fault: fault, text: text}
}

// remoteError is a fault of the store with its text.
type remoteError struct {
	fault error
	text  string
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.fault }

func wrong(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("kv: response: %w", err)
}

func appendKV(b []byte, k *KV) []byte {
	b = wire.AppendBytes(wire.AppendString(b, k.Key), k.Value)
	for _, v := range [...]uint64{k.Create, k.Mod, k.Version, k.Lease} {
		b = wire.AppendUvarint(b, v)
	}
	return b
}

const minKV = 6

func readKV(r *wire.Reader) KV {
	return KV{Key: r.String(), Value: r.Bytes(), Create: r.Uvarint(), Mod: r.Uvarint(), Version: r.Uvarint(), Lease: r.Uvarint()}
}

func appendKVs(b []byte, kvs []KV) []byte {
	b = wire.AppendUvarint(b, uint64(len(kvs)))
	for i := range kvs {
		b = appendKV(b, &kvs[i])
	}
	return b
}

func readKVs(r *wire.Reader) []KV {
	n := r.Count(minKV)
	if n == 0 {
		return nil
	}
	kvs := make([]KV, n)
	for i := range kvs {
		kvs[i] = readKV(r)
	}
	return kvs
}

func appendResult(b []byte, res *Result) []byte {
	b = wire.AppendUvarint(wire.AppendString(b, res.Key), uint64(res.Count))
	return wire.AppendBool(appendKVs(b, res.KVs), res.More)
}

func readResult(r *wire.Reader) Result {
	return Result{Key: r.String(), Count: r.Int(wire.MaxCount), KVs: readKVs(r), More: r.Bool()}
}

func appendTxnResult(b []byte, t *TxnResult) []byte {
	b = wire.AppendUvarint(wire.AppendBool(b, t.Succeeded), uint64(len(t.Results)))
	for i := range t.Results {
		b = appendResult(b, &t.Results[i])
	}
	return b
}

func readTxnResult(r *wire.Reader, revision uint64) (TxnResult, error) {
	t := TxnResult{Revision: revision, Succeeded: r.Bool()}
	n := r.Count(4)
	for range n {
		t.Results = append(t.Results, readResult(r))
	}
	return t, wrong(r.Done())
}
