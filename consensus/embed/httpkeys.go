package embed

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
)

func (n *Node) keyRoutes() []route {
	return []route{
		{"GET /v1/kv/{key...}", "revision", 0, n.getKey},
		{"PUT /v1/kv/{key...}", "lease", once | guarded, n.putKey},
		{"DELETE /v1/kv/{key...}", "", once | guarded, n.deleteKey},
		{"GET /v1/kv", "key prefix from to revision limit keys_only", 0, n.getRange},
		{"DELETE /v1/kv", "prefix from to all", once, n.deleteRange},
		{"POST /v1/txn", "", once | hasBody, n.transact},
		{"GET /v1/watch", "key prefix from to revision", waits | endless, n.watch},
		{"POST /v1/leases", "ttl", once, func(c *call) (any, error) {
			ttl := c.duration("ttl")
			return reply(c, "lease", func() (string, error) {
				id, err := n.keys.Grant(c.ctx, ttl)
				return strconv.FormatUint(id, 10), err
			})
		}},
		{"GET /v1/leases/{lease}", "", 0, func(c *call) (any, error) {
			info, err := n.keys.Lease(c.ctx, c.pathNumber("lease"))
			return object{"ttl": duration(info.TTL), "left": duration(info.Left), "keys": info.Keys}, cmp.Or(c.err, err)
		}},
		{"POST /v1/leases/{lease}/renew", "", hasNote, func(c *call) (any, error) {
			id := c.pathNumber("lease")
			return act(c, func() error { return n.keys.Renew(c.ctx, id) })
		}},
		{"DELETE /v1/leases/{lease}", "", once, func(c *call) (any, error) {
			id := c.pathNumber("lease")
			return act(c, func() error { return n.keys.Revoke(c.ctx, id) })
		}},
	}
}

// act runs f unless the request has a fault. The response is an empty object.
func act(c *call, f func() error) (any, error) {
	if c.err != nil {
		return nil, c.err
	}
	return object{}, f()
}

// reply is act for a response with one field.
func reply[T any](c *call, field string, f func() (T, error)) (any, error) {
	if c.err != nil {
		return nil, c.err
	}
	value, err := f()
	return object{field: value}, err
}

// Numbers that may need all 64 bits are strings in JSON, because JavaScript would round them.
type kvJSON struct {
	Key     any    `json:"key"` // see blob.plain
	Value   any    `json:"value"`
	Create  uint64 `json:"create"`
	Mod     uint64 `json:"mod"`
	Version uint64 `json:"version"`
	Lease   uint64 `json:"lease,omitzero,string"`
}

func toKV(k kv.KV) kvJSON {
	return kvJSON{blob(k.Key).plain(), blob(k.Value).plain(), k.Create, k.Mod, k.Version, k.Lease}
}

// spanJSON selects keys.
type spanJSON struct {
	Key    blob `json:"key"`
	Prefix blob `json:"prefix"`
	From   blob `json:"from"`
	To     blob `json:"to"`
}

func (c *call) spanOfQuery() kv.Span {
	c.require(c.query.Get("key") != "" || !c.query.Has("key"), "the key is empty")
	return c.span(spanJSON{blob(c.query.Get("key")), blob(c.query.Get("prefix")), blob(c.query.Get("from")), blob(c.query.Get("to"))})
}

// span returns the keys that meet all given fields.
func (c *call) span(s spanJSON) kv.Span {
	if s.Key != "" {
		c.require(s == spanJSON{Key: s.Key}, "key excludes prefix, from and to")
		return kv.Key(string(s.Key))
	}
	span := kv.Prefix(string(s.Prefix))
	if s.To != "" && (span.To == "" || string(s.To) < span.To) {
		span.To = string(s.To)
	}
	span.From = max(span.From, string(s.From))
	c.require(span.To == "" || span.From <= span.To, "from %q is beyond the end of the range, %q", span.From, span.To)
	return span
}

func (c *call) key() string {
	key := c.r.PathValue("key")
	c.require(key != "", "the key is empty; write /v1/kv/KEY")
	return key
}

func (n *Node) getKey(c *call) (any, error) {
	key, revision := c.key(), c.number("revision", 64)
	if c.err != nil {
		return nil, c.err
	}
	res, _, err := n.keys.Range(n.lend(c, admitAtOnce), kv.Get{Span: kv.Key(key), Revision: revision})
	if err == nil && len(res.KVs) == 0 {
		err = fmt.Errorf("%w: %q", kv.ErrNotFound, key)
	}
	if err != nil {
		return nil, err
	}
	mod := strconv.FormatUint(res.KVs[0].Mod, 10)
	c.w.Header().Set("ETag", `"`+mod+`"`)
	if c.r.Header.Get("If-Match") != "" && !c.listsTag("If-Match", mod) {
		return nil, fmt.Errorf("%w: the key was last written at revision %s", ErrCondition, mod)
	}
	if c.listsTag("If-None-Match", mod) || c.listsTag("If-None-Match", "W/"+mod) {
		c.w.WriteHeader(http.StatusNotModified)
		return nil, nil
	}
	c.w.Header().Set("Content-Type", "application/octet-stream")
	return encoded{head: res.KVs[0].Value}, nil
}

// listsTag reports whether a condition of RFC 9110, section 13.1, names an ETag or any value. The quotes may be missing.
func (c *call) listsTag(header, tag string) bool {
	return slices.ContainsFunc(words(strings.Join(c.r.Header[header], ",")), func(listed string) bool {
		return listed == "*" || strings.ReplaceAll(listed, `"`, "") == tag
	})
}

// writeKey does one operation under the conditions of the headers.
func (n *Node) writeKey(c *call, key string, op kv.Op) (Result, error) {
	txn := kv.Txn{Then: []kv.Op{op}}
	if tag := c.r.Header.Get("If-None-Match"); c.r.Header["If-None-Match"] != nil {
		c.require(tag == "*", "If-None-Match is %q; only * is supported", tag)
		txn.If = append(txn.If, kv.Absent(key))
	}
	if tag := c.r.Header.Get("If-Match"); tag == "*" {
		txn.If = append(txn.If, kv.Present(key))
	} else if c.r.Header["If-Match"] != nil {
		txn.If = append(txn.If, kv.Unchanged(key, c.parseNumber("If-Match", strings.Trim(tag, `"`), 64)))
	}
	return n.commitFor(c, txn, mq.Batch{})
}

func (n *Node) commitFor(c *call, txn kv.Txn, batch mq.Batch) (Result, error) {
	if c.err != nil {
		return Result{}, c.err
	}
	return n.Commit(c.ctx, txn, batch)
}

func (n *Node) putKey(c *call) (any, error) {
	res, err := n.writeKey(c, c.key(), kv.Put{Key: c.key(), Value: c.body(), Lease: c.number("lease", 64)})
	return struct {
		Revision uint64 `json:"revision"`
	}{res.Revision}, err
}

func (n *Node) deleteKey(c *call) (any, error) {
	return deleted(n.writeKey(c, c.key(), kv.Delete{Span: kv.Key(c.key())}))
}

func (n *Node) deleteRange(c *call) (any, error) {
	span := c.spanOfQuery()
	c.require(c.flag("all") || span != kv.Span{}, "this would delete all keys; give a prefix, or all=true")
	var op kv.Op = kv.Delete{Span: span}
	if span == (kv.Span{}) {
		op = kv.DeleteAll{}
	}
	return deleted(n.commitFor(c, kv.Txn{Then: []kv.Op{op}}, mq.Batch{}))
}

func deleted(res Result, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return object{"revision": res.Revision, "deleted": res.Results[0].Count}, nil
}

func (n *Node) getRange(c *call) (any, error) {
	get := kv.Get{Span: c.spanOfQuery(), Revision: c.number("revision", 64), Limit: int(c.number("limit", 30)), KeysOnly: c.flag("keys_only")}
	if c.err != nil {
		return nil, c.err
	}
	res, revision, err := n.keys.Range(n.lend(c, c.admitListing), get)
	switch {
	case err != nil:
		return nil, err
	case c.hasTurn:
		get.Revision = revision
		return n.largeListing(c, get, res), nil
	}
	response := toResult(res)
	response.Revision = &revision
	return response, nil
}

// largeListing encodes a resultJSON. Only the list is shared, because each write to any key changes the revision.
func (n *Node) largeListing(c *call, get kv.Get, res kv.Result) encoded {
	c.w.Header().Set("Content-Type", "application/json")
	rest := marshal(resultJSON{Next: nextKey(res), Revision: &get.Revision})
	key := fingerprintOf(formList, res.KVs...)
	return encoded{
		head:   fmt.Appendf(nil, `{"count":%d,"kvs":`, res.Count),
		body:   c.responses.shareList(key, res.KVs),
		origin: c.responses.listOrigin(c.r.Context(), n.machine.keys, get, key),
		tail:   fmt.Appendf(nil, ",%s\n", rest[len("{"):]),
	}
}

// resultJSON is the result of one operation. A put has only Key. Each other operation has Count and KVs, also if they are empty.
type resultJSON struct {
	Count    *int     `json:"count,omitzero"`
	Key      blob     `json:"key,omitempty"`
	KVs      []kvJSON `json:"kvs,omitzero"`
	Next     blob     `json:"next,omitempty"`
	Revision *uint64  `json:"revision,omitzero"` // only outside a transaction
}

func toResult(r kv.Result) resultJSON {
	if r.Key != "" {
		return resultJSON{Key: blob(r.Key)}
	}
	return resultJSON{Count: new(r.Count), KVs: convert(r.KVs, toKV), Next: nextKey(r)}
}

// nextKey returns the start of the next page. It is empty after the last page.
func nextKey(r kv.Result) blob {
	if !r.More {
		return ""
	}
	return blob(kv.Key(r.KVs[len(r.KVs)-1].Key).To)
}

type (
	txnJSON struct {
		If      []compareJSON `json:"if"`
		Then    []opJSON      `json:"then"`
		Else    []opJSON      `json:"else"`
		Publish []messageJSON `json:"publish"`
		Ack     []tokenJSON   `json:"ack"`
	}
	compareJSON struct {
		Key    blob    `json:"key"`
		Exists *bool   `json:"exists"`
		Mod    *uint64 `json:"mod"`
		Value  *blob   `json:"value"`
	}
	opJSON struct {
		Put *struct {
			Key        blob   `json:"key"`
			Value      blob   `json:"value"`
			Lease      uint64 `json:"lease,string"`
			Sequential bool   `json:"sequential"`
		} `json:"put"`
		Get    *spanJSON `json:"get"`
		Delete *spanJSON `json:"delete"`
	}
	tokenJSON struct {
		Queue string `json:"queue"`
		Token uint64 `json:"token,string"`
	}
)

func (c *call) compares(list []compareJSON) (all []kv.Compare) {
	for _, j := range list {
		key := string(j.Key)
		c.require(key != "" && (j.Exists != nil || j.Mod != nil || j.Value != nil), "a condition needs a key, and exists, mod or value")
		if j.Exists != nil && *j.Exists {
			all = append(all, kv.Present(key))
		} else if j.Exists != nil {
			all = append(all, kv.Absent(key))
		}
		if j.Mod != nil {
			all = append(all, kv.Unchanged(key, *j.Mod))
		}
		if j.Value != nil {
			all = append(all, kv.ValueIs(key, []byte(*j.Value)))
		}
	}
	return all
}

func (c *call) op(j opJSON) kv.Op {
	switch {
	case j.Put != nil && j == opJSON{Put: j.Put} && j.Put.Key != "":
		return kv.Put{Key: string(j.Put.Key), Value: []byte(j.Put.Value), Lease: j.Put.Lease, Sequential: j.Put.Sequential}
	case j.Get != nil && j == opJSON{Get: j.Get} && *j.Get != spanJSON{}:
		return kv.Get{Span: c.span(*j.Get)}
	case j.Delete != nil && j == opJSON{Delete: j.Delete} && *j.Delete != spanJSON{}:
		return kv.Delete{Span: c.span(*j.Delete)}
	}
	c.require(false, "an operation is one of put, get and delete, and needs a key or a range")
	return nil
}

func (n *Node) transact(c *call) (any, error) {
	var j txnJSON
	c.decode(&j)
	c.require(len(j.If)+len(j.Then)+len(j.Else)+len(j.Publish)+len(j.Ack) > 0, "the transaction is empty")
	gets := slices.DeleteFunc(slices.Concat(j.Then, j.Else), func(op opJSON) bool { return op.Get == nil })
	c.require(len(gets) <= maxGets, "the transaction has %d gets, and the limit is %d; read a range", len(gets), maxGets)
	txn := kv.Txn{If: c.compares(j.If), Then: convert(j.Then, c.op), Else: convert(j.Else, c.op)}
	if len(gets) > 0 && c.err == nil {
		c.err = c.reserveResult(n.expectedOfTxn(txn))
	}
	res, err := n.commitFor(c, txn, mq.Batch{
		Publish: convert(j.Publish, messageJSON.message),
		Ack:     convert(j.Ack, func(t tokenJSON) mq.Delivery { return mq.Delivery{Queue: t.Queue, Token: t.Token} }),
	})
	return struct {
		Published []object     `json:"published"`
		Results   []resultJSON `json:"results"`
		Revision  uint64       `json:"revision"`
		Succeeded bool         `json:"succeeded"`
	}{convert(res.Published, toPublished), convert(res.Results, toResult), res.Revision, res.Succeeded}, err
}
