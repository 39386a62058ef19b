package embed

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
)

// call is one request over HTTP. Its readers keep their first fault in err: read all arguments, and then check err once.
type call struct {
	ctx   context.Context
	w     http.ResponseWriter
	r     *http.Request
	query url.Values
	err   error
}

func (c *call) require(ok bool, format string, args ...any) {
	if !ok && c.err == nil {
		c.err = fmt.Errorf("%w: %s", errBadRequest, fmt.Sprintf(format, args...))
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

func (c *call) duration(name string) time.Duration {
	d, err := time.ParseDuration(cmp.Or(c.query.Get(name), "0"))
	c.require(err == nil && d >= 0 && d <= kv.MaxTTL, `%s is %q; want a duration such as "2s"`, name, c.query.Get(name))
	return d
}

// Read reads the body. It fails if nothing arrives for stallTimeout.
func (c *call) Read(b []byte) (int, error) {
	control := http.NewResponseController(c.w)
	_ = control.SetReadDeadline(time.Now().Add(stallTimeout)) // a wrapper of the writer may have no deadlines
	n, err := c.r.Body.Read(b)
	if err == nil || errors.Is(err, io.EOF) {
		_ = control.SetReadDeadline(time.Time{})
	}
	return n, err
}

func (c *call) body() []byte {
	body, err := io.ReadAll(http.MaxBytesReader(c.w, io.NopCloser(c), maxBodyBytes))
	if _, large := errors.AsType[*http.MaxBytesError](err); large && c.err == nil {
		c.err = fmt.Errorf("embed: the body is %w: the limit is %d bytes", coterie.ErrTooLarge, maxBodyBytes)
	}
	c.require(err == nil, "the body is incomplete: %v", err)
	return body
}

// escapes matches each escape of JSON. Its group is half of a surrogate pair, which the decoder would replace silently.
var escapes = regexp.MustCompile(`\\(?i:ud[89ab]..\\ud[c-f]..|(ud[89a-f]..)|.)`)

// decode reads the body as one JSON value, whatever the Content-Type. An empty body leaves v as it is.
func (c *call) decode(v any) {
	body := bytes.TrimSpace(bytes.TrimPrefix(c.body(), []byte("\ufeff")))
	valid := utf8.Valid(body)
	for _, escape := range escapes.FindAllSubmatch(body, -1) {
		valid = valid && escape[1] == nil
	}
	c.require(valid, `the body is no valid UTF-8; write other bytes as {"base64": "..."}`)
	if len(body) > 0 {
		err := decodeStrictly(body, v)
		c.require(err == nil, "the body: %v", err)
	}
}

func decodeStrictly(b []byte, v any) error {
	in := json.NewDecoder(bytes.NewReader(b))
	in.DisallowUnknownFields()
	err := in.Decode(v)
	if err == nil && in.InputOffset() < int64(len(b)) {
		return errors.New("more follows the JSON value")
	}
	return err
}

// Write sends a piece of a stream at once. It fails if the caller has not read for stallTimeout.
func (c *call) Write(b []byte) (int, error) {
	control := http.NewResponseController(c.w)
	_ = control.SetWriteDeadline(time.Now().Add(stallTimeout))
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	n, err := c.w.Write(b)
	if err == nil {
		err = control.Flush()
	}
	return n, err
}

// blob is any bytes. In JSON it is a string if it is UTF-8, and else {"base64": "..."}.
type blob string

type base64JSON struct {
	Base64 []byte `json:"base64"`
}

func (b blob) MarshalJSON() ([]byte, error) {
	if utf8.ValidString(string(b)) {
		return json.Marshal(string(b))
	}
	return json.Marshal(base64JSON{[]byte(b)})
}

func (b *blob) UnmarshalJSON(data []byte) error {
	var coded base64JSON
	if json.Unmarshal(data, (*string)(b)) == nil {
		return nil
	}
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

// object is a small answer.
type object = map[string]any

// convert maps a list. The result is never nil, so JSON shows an empty list.
func convert[From, To any](list []From, f func(From) To) []To {
	converted := make([]To, len(list))
	for i := range list {
		converted[i] = f(list[i])
	}
	return converted
}
