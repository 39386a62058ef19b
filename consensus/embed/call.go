package embed

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sync/semaphore"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
)

// call is one request over HTTP. Its readers keep their first fault in err: read all arguments, and then check err once.
type call struct {
	ctx   context.Context
	w     http.ResponseWriter
	r     *http.Request
	query url.Values
	err   error

	room  bodyRoom
	holds *semaphore.Weighted // the part of room that has the body; may be nil
	held  int64

	responses *responseRoom
	results   *responseRoom
	hasTurn   bool // the call has one of responseRoom.turns
	reserved  int  // the bytes that the call counts in results

	diagnosed bool
	problem   error // the result of Node.diagnose
}

func (c *call) require(ok bool, format string, args ...any) {
	if !ok && c.err == nil {
		c.err = fmt.Errorf("%w: %s", errBadRequest, fmt.Sprintf(format, args...))
	}
}

// permitParams rejects each other parameter, and a repeated parameter.
func (c *call) permitParams(params []string) {
	if len(c.query) == 0 {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(c.query)) {
		c.require(slices.Contains(params, name) && len(c.query[name]) == 1, "the parameter %q is unknown or repeated; this route has %v", name, params)
	}
}

func (c *call) parseNumber(name, text string, bits int) uint64 {
	n, err := strconv.ParseUint(text, 10, bits)
	c.require(err == nil, "%s is %q; want a whole number of at most %d bits", name, text, bits)
	return n
}

// number returns a parameter, or 0 if it is missing.
func (c *call) number(name string, bits int) uint64 {
	if !c.query.Has(name) {
		return 0
	}
	return c.parseNumber(name, c.query.Get(name), bits)
}

func (c *call) pathNumber(name string) uint64 { return c.parseNumber(name, c.r.PathValue(name), 64) }

func (c *call) flag(name string) bool {
	on, err := strconv.ParseBool(cmp.Or(c.query.Get(name), strconv.FormatBool(c.query.Has(name))))
	c.require(err == nil, "%s is %q; want true or false", name, c.query.Get(name))
	return on
}

// duration returns a parameter, or 0 if it is missing or empty.
func (c *call) duration(name string) time.Duration {
	text := c.query.Get(name)
	if text == "" {
		return 0
	}
	d, ok := parseDuration(text)
	c.require(ok, `%s is %q; want a duration such as "2s"`, name, text)
	return d
}

func parseDuration(text string) (_ time.Duration, ok bool) {
	d, err := time.ParseDuration(text)
	return d, err == nil && d >= 0 && d <= kv.MaxTTL
}

func (c *call) timeout() time.Duration { return cmp.Or(c.duration("timeout"), defaultTimeout) }

// decode reads the body as one JSON value, and ignores the Content-Type. An empty body leaves v as it is.
func (c *call) decode(v any) {
	if body := bytes.TrimSpace(bytes.TrimPrefix(c.body(), []byte("\ufeff"))); len(body) > 0 && c.err == nil {
		if err := decodeStrictly(body, v); err != nil {
			c.err = fmt.Errorf("%w: the body: %w", errBadRequest, err)
		}
	}
}

// wholeEscapes matches each escape of JSON but half of a surrogate pair.
var wholeEscapes = regexp.MustCompile(`\\(?i:ud[89ab]..\\ud[c-f]..|ud[0-7]|u[^d]|[^u])`)

// decodeStrictly rejects the input that json.Unmarshal would drop or replace silently.
func decodeStrictly(text []byte, v any) error {
	if !json.Valid(text) {
		return json.Unmarshal(text, v) // for its error
	}
	if !utf8.Valid(text) || bytes.Contains(text, []byte(`\u`)) && bytes.ContainsRune(wholeEscapes.ReplaceAll(text, nil), '\\') {
		return errors.New("a string is not valid UTF-8")
	}
	if _, err := checkNested(text); err != nil {
		return err
	}
	d := decoders.Get().(*decoder)
	d.text.Reset(text)
	if err := d.json.Decode(v); err != nil {
		return err // a json.Decoder may keep its error, so it does not return to the pool
	}
	if len(text) <= smallBodyBytes { // the buffer of the decoder has grown to this size
		d.text.Reset(nil)
		decoders.Put(d)
	}
	return nil
}

// decoder is a strict json.Decoder that reads one valid text after another, with the same buffers.
type decoder struct {
	text bytes.Reader
	json *json.Decoder
}

var decoders = sync.Pool{New: func() any {
	d := new(decoder)
	d.json = json.NewDecoder(&d.text)
	d.json.DisallowUnknownFields()
	d.json.UseNumber()
	return d
}}

// checkNested reads valid JSON up to the bracket that closes the current level. It rejects a repeated key, and a long list: each
// "{}," would take a hundred times its size. The tokens of a json.Decoder would cost more than all the rest of a request's JSON.
func checkNested(text []byte) (rest []byte, err error) {
	keys, entries := map[string]bool{}, 1
	var last []byte // the newest string, with its quotes
	for len(text) > 0 && err == nil {
		first, end := text[0], 1
		if first == '"' {
			for ; text[end] != '"'; end++ {
				if text[end] == '\\' {
					end++
				}
			}
			end++
			last = text[:end]
		}
		switch text = text[end:]; first {
		case '{', '[':
			text, err = checkNested(text)
		case '}', ']':
			return text, nil
		case ',':
			if entries++; entries > mq.MaxBatch {
				err = fmt.Errorf("a list is %w: the limit is %d entries", coterie.ErrTooLarge, mq.MaxBatch)
			}
		case ':':
			key := strings.Map(foldCase, unquote(last))
			if keys[key] {
				err = fmt.Errorf("the key %.40q stands twice", key)
			}
			keys[key] = true
		}
	}
	return text, err
}

// foldCase maps all cases of a letter to one case. The keys of encoding/json ignore the case, also beyond ASCII.
func foldCase(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }

// unquote returns the content of a valid JSON string.
func unquote(quoted []byte) string {
	if !bytes.ContainsRune(quoted, '\\') {
		return string(quoted[1 : len(quoted)-1])
	}
	var text string
	_ = json.Unmarshal(quoted, &text)
	return text
}

// limitWrite gives the caller stallTimeout to read the next bytes of the response.
func (c *call) limitWrite() {
	_ = http.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(stallTimeout))
}

// unlimitWrite follows each chunk of a stream. In HTTP/2 the deadline would end a quiet stream.
func (c *call) unlimitWrite() { _ = http.NewResponseController(c.w).SetWriteDeadline(time.Time{}) }

// Write writes a chunk of a response.
func (c *call) Write(b []byte) (int, error) {
	c.limitWrite()
	defer c.unlimitWrite()
	return c.w.Write(b)
}

// blob is any bytes. In JSON it is a string if it is UTF-8, and else {"base64": "..."}.
type blob string

type base64JSON struct {
	Base64 []byte `json:"base64"`
}

func (b blob) MarshalJSON() ([]byte, error) { return json.Marshal(b.plain()) }

// plain returns a value with the same JSON, and without a MarshalJSON. Package json checks the output of that method, which takes
// three times as long as the encoding.
func (b blob) plain() any {
	if utf8.ValidString(string(b)) {
		return string(b)
	}
	return base64JSON{[]byte(b)}
}

func (b *blob) UnmarshalJSON(data []byte) error {
	if data[0] == '"' {
		*b = blob(unquote(data))
		return nil
	}
	var coded base64JSON
	if decodeStrictly(data, &coded) != nil || coded.Base64 == nil {
		return fmt.Errorf(`%.40s is neither a string nor {"base64": "..."}`, data)
	}
	*b = blob(coded.Base64)
	return nil
}

// duration reads "2s" in JSON.
type duration time.Duration

func (d duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	*d = duration(parsed)
	return err
}

// object is a small response.
type object = map[string]any

// convert maps a list. The result is never nil, so JSON shows an empty list.
func convert[From, To any](list []From, f func(From) To) []To {
	converted := make([]To, len(list))
	for i := range list {
		converted[i] = f(list[i])
	}
	return converted
}
