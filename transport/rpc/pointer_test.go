package rpc

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type (
	// code has JSON marshalers beside binary ones, and its UnmarshalBinary takes any bytes.
	code struct{ s string }
	// filter has only binary marshalers, which use JSON.
	filter struct {
		Tags map[string]string `json:",omitempty"`
	}
	// login has JSON as its binary form, which rejects the zero value. Its MarshalJSON hides the secret.
	login      plainLogin
	plainLogin struct{ User, Secret string }
)

func (c code) MarshalBinary() ([]byte, error)  { return []byte(c.s), nil }
func (c *code) UnmarshalBinary(b []byte) error { c.s = string(b); return nil }
func (c code) MarshalJSON() ([]byte, error)    { return json.Marshal(c.s) }
func (c *code) UnmarshalJSON(b []byte) error   { return json.Unmarshal(b, &c.s) }

func (f filter) MarshalBinary() ([]byte, error) { return json.Marshal(f) }
func (f *filter) UnmarshalBinary(b []byte) error {
	f.Tags = map[string]string{}
	return json.Unmarshal(b, f)
}

func (l login) MarshalBinary() ([]byte, error) {
	if l.User == "" {
		return nil, errors.New("no user")
	}
	return json.Marshal(plainLogin(l))
}
func (l *login) UnmarshalBinary(b []byte) error { return l.UnmarshalJSON(b) }
func (l login) MarshalJSON() ([]byte, error)    { return json.Marshal(plainLogin{l.User, "***"}) }
func (l *login) UnmarshalJSON(b []byte) error   { return json.Unmarshal(b, (*plainLogin)(l)) }

// echoes checks that the caller's value arrives as the handler's value, and back, in a call and in a stream.
func echoes[Caller, Handler any](t *testing.T, sent Caller, handled Handler) {
	t.Helper()
	t.Run(fmt.Sprintf("%T to %T", sent, handled), func(t *testing.T) {
		s, got := newTestServer(t, ServerConfig{}), make(chan Handler, 2)
		Handle(s, "call", func(_ context.Context, req Handler) (Handler, error) { got <- req; return handled, nil })
		HandleStream(s, "stream", func(_ context.Context, stream *Stream[Handler, Handler]) error {
			req, err := stream.Recv()
			if err != nil {
				return err
			}
			got <- req
			return stream.Send(handled)
		})
		c := newTestClient(t, ClientConfig{Addr: mustListen(t, s)})
		resp, err := Call[Caller, Caller](t.Context(), c, "call", sent)
		require.NoError(t, err)
		require.Equal(t, handled, <-got)
		require.Equal(t, sent, resp)

		stream, err := Open[Caller, Caller](t.Context(), c, "stream")
		require.NoError(t, err)
		defer stream.Close()
		require.NoError(t, stream.Send(sent))
		resp, err = stream.Recv()
		require.NoError(t, err)
		require.Equal(t, handled, <-got)
		require.Equal(t, sent, resp)
	})
}

func echoesWithAndWithoutPointers[T any](t *testing.T, v T) {
	t.Helper()
	echoes(t, &v, v)
	echoes(t, v, &v)
	echoes(t, &v, &v)
	echoes(t, v, v)
}

func TestPointerArrivesAsItsValue(t *testing.T) {
	// The JSON of the first two addresses has the length of a binary address. The binary form of the last two is valid JSON.
	for _, addr := range []string{"192.168.100.200", "::", "10.0.0.1", "34.58.58.34", "110.117.108.108"} {
		echoesWithAndWithoutPointers(t, netip.MustParseAddr(addr))
	}
	echoesWithAndWithoutPointers(t, netip.MustParseAddrPort("10.0.0.1:80"))
	echoesWithAndWithoutPointers(t, netip.MustParsePrefix("10.0.0.0/8"))
	echoesWithAndWithoutPointers(t, code{"a"})
	echoesWithAndWithoutPointers(t, code{`"a"`})
	echoesWithAndWithoutPointers(t, userID("ann"))
}

func TestNilPointerArrivesAsTheZeroValue(t *testing.T) {
	s := newTestServer(t, ServerConfig{})
	Handle(s, "valid", func(_ context.Context, a netip.Addr) (bool, error) { return a.IsValid(), nil })
	Handle(s, "nil", func(context.Context, bool) (*netip.Addr, error) { return nil, nil })
	c := newTestClient(t, ClientConfig{Addr: mustListen(t, s)})
	valid, err := Call[*netip.Addr, bool](t.Context(), c, "valid", nil)
	require.NoError(t, err)
	require.False(t, valid)
	addr, err := Call[bool, netip.Addr](t.Context(), c, "nil", true)
	require.NoError(t, err)
	require.Zero(t, addr)
	echoesNil[document](t) // its UnmarshalJSON would keep the word null
}

func TestTimeAgainstItsPointerFails(t *testing.T) {
	s, date := newTestServer(t, ServerConfig{}), time.Date(2030, 1, 2, 3, 4, 5, 6, time.UTC)
	Handle(s, "value", func(context.Context, time.Time) (time.Time, error) { return date, nil })
	Handle(s, "pointer", func(_ context.Context, p *time.Time) (*time.Time, error) { return p, nil })
	c := newTestClient(t, ClientConfig{Addr: mustListen(t, s)})
	for _, p := range []*time.Time{&date, nil} {
		_, err := Call[*time.Time, time.Time](t.Context(), c, "value", p)
		require.ErrorIs(t, err, ErrBadRequest)
		_, err = Call[*time.Time, time.Time](t.Context(), c, "pointer", p)
		require.ErrorContains(t, err, "decode the response")
	}
	_, err := Call[time.Time, *time.Time](t.Context(), c, "pointer", date)
	require.ErrorIs(t, err, ErrBadRequest)
	_, err = Call[time.Time, *time.Time](t.Context(), c, "value", date)
	require.ErrorContains(t, err, "decode the response")
}

func TestBinaryFormThatIsJSONKeepsItsBytes(t *testing.T) {
	request, err := decodeFrom[filter](Auto, []byte("{}"), formOf[*filter](Auto))
	require.NoError(t, err)
	require.Equal(t, filter{Tags: map[string]string{}}, request)

	response, err := encodeTo(Auto, nil, login{"ann", "s"}, formOf[*login](Auto))
	require.NoError(t, err)
	require.Equal(t, `{"User":"ann","Secret":"s"}`, string(response))
	for want, v := range map[string]*login{`{"User":"ann","Secret":"***"}`: {"ann", "s"}, "null": nil} {
		response, err = encodeTo(Auto, nil, v, formOf[login](Auto))
		require.NoError(t, err)
		require.Equal(t, want, string(response))
	}
}

// outputOnly has JSON as its binary form, and rejects JSON from other sources.
type outputOnly plainLogin

func (o outputOnly) MarshalBinary() ([]byte, error)  { return o.MarshalJSON() }
func (o *outputOnly) UnmarshalBinary(b []byte) error { return json.Unmarshal(b, (*plainLogin)(o)) }
func (o outputOnly) MarshalJSON() ([]byte, error)    { return json.Marshal(plainLogin(o)) }
func (o *outputOnly) UnmarshalJSON([]byte) error     { return errors.ErrUnsupported }

func TestUnmarshalBinaryStillReadsTheJSONOfAPointer(t *testing.T) {
	for _, data := range []string{`{"User":"ann","Secret":""}`, `{"User":"ann"}`} {
		request, err := decodeFrom[outputOnly](Auto, []byte(data), formOf[*outputOnly](Auto))
		require.NoError(t, err)
		require.Equal(t, outputOnly{User: "ann"}, request)
	}
}

// retries has JSON as its binary form, and its UnmarshalJSON fills in a default.
type retries int

func (r retries) MarshalBinary() ([]byte, error)  { return json.Marshal(int(r)) }
func (r *retries) UnmarshalBinary(b []byte) error { return json.Unmarshal(b, (*int)(r)) }
func (r retries) MarshalJSON() ([]byte, error)    { return r.MarshalBinary() }
func (r *retries) UnmarshalJSON(b []byte) error   { *r = 3; return r.UnmarshalBinary(b) }

// boxed has JSON as its binary form, and its marshalers panic at the zero value.
type boxed struct{ p *int }

func (x boxed) MarshalBinary() ([]byte, error)  { return x.MarshalJSON() }
func (x *boxed) UnmarshalBinary(b []byte) error { return x.UnmarshalJSON(b) }
func (x boxed) MarshalJSON() ([]byte, error)    { return json.Marshal(*x.p) }
func (x *boxed) UnmarshalJSON(b []byte) error   { return json.Unmarshal(b, &x.p) }

func TestNilArrivesAsTheZeroValueIfTheBinaryFormIsJSON(t *testing.T) {
	echoesNil[retries](t)
	echoesNil[boxed](t)
	echoesNil[login](t)
}

// echoesNil checks that nil arrives as the zero value, in a request and in a response.
func echoesNil[T any](t *testing.T) {
	t.Helper()
	s, got := newTestServer(t, ServerConfig{}), make(chan T, 1)
	Handle(s, "nil", func(_ context.Context, req T) (*T, error) { got <- req; return nil, nil })
	c := newTestClient(t, ClientConfig{Addr: mustListen(t, s)})
	resp, err := Call[*T, T](t.Context(), c, "nil", nil)
	require.NoError(t, err)
	require.Zero(t, <-got)
	require.Zero(t, resp)
}

// serial has an UnmarshalBinary that panics at bytes other than its own.
type serial uint64

func (s serial) MarshalBinary() ([]byte, error) {
	return binary.BigEndian.AppendUint64(nil, uint64(s)), nil
}
func (s *serial) UnmarshalBinary(b []byte) error { *s = serial(binary.BigEndian.Uint64(b)); return nil }
func (s serial) MarshalJSON() ([]byte, error)    { return json.Marshal(uint64(s)) }
func (s *serial) UnmarshalJSON(b []byte) error   { return json.Unmarshal(b, (*uint64)(s)) }

func TestUnmarshalBinaryGetsNoJSONIfTheBinaryFormDiffers(t *testing.T) {
	echoesWithAndWithoutPointers(t, serial(7))
	echoesNil[serial](t)
}

// job has a binary form with a version byte, and its UnmarshalBinary also reads the JSON of older programs.
// Its UnmarshalJSON fills in a default, and requires a name.
type (
	job      plainJob
	plainJob struct {
		Name    string `json:",omitempty"`
		Retries byte   `json:",omitempty"`
	}
)

func (j job) MarshalBinary() ([]byte, error) { return append([]byte{1, j.Retries}, j.Name...), nil }
func (j *job) UnmarshalBinary(b []byte) error {
	if b[0] != 1 {
		return json.Unmarshal(b, (*plainJob)(j))
	}
	*j = job{Name: string(b[2:]), Retries: b[1]}
	return nil
}
func (j job) MarshalJSON() ([]byte, error) { return json.Marshal(plainJob(j)) }
func (j *job) UnmarshalJSON(b []byte) error {
	j.Retries = 3
	if err := json.Unmarshal(b, (*plainJob)(j)); err != nil || j.Name != "" {
		return err
	}
	return errors.New("no name")
}

func TestUnmarshalBinaryReadsTheJSONThatUnmarshalJSONChangesOrRejects(t *testing.T) {
	for _, j := range []job{{Name: "a"}, {Retries: 5}, {Name: "a", Retries: 5}} {
		sent, err := encode(Auto, nil, &j)
		require.NoError(t, err)
		request, err := decodeFrom[job](Auto, sent, formOf[*job](Auto))
		require.NoError(t, err)
		require.Equal(t, j, request)
	}
	echoesNil[job](t)
}

// document holds JSON as it was written. Its zero value is empty, and so is no JSON.
type document struct{ s string }

func (d document) MarshalBinary() ([]byte, error)  { return []byte(d.s), nil }
func (d *document) UnmarshalBinary(b []byte) error { d.s = string(b); return nil }
func (d document) MarshalJSON() ([]byte, error)    { return d.MarshalBinary() }
func (d *document) UnmarshalJSON(b []byte) error   { return d.UnmarshalBinary(b) }

func TestResponseThatTheCallerReadsKeepsItsBytes(t *testing.T) {
	const spaced = `{ "a": "<b>" }`
	response, err := encodeTo(Auto, nil, document{spaced}, formOf[*document](Auto))
	require.NoError(t, err)
	require.Equal(t, spaced, string(response))
}

// A handler or a caller of []byte sees the bytes on the wire, as a proxy does.
func TestPointersAndValuesKeepTheirBytes(t *testing.T) {
	addr := netip.MustParseAddr("10.0.0.1")
	echoes(t, &addr, []byte(`"10.0.0.1"`))
	echoes(t, []byte(`"10.0.0.1"`), &addr)
	echoes(t, addr, []byte{10, 0, 0, 1})
	echoes(t, []byte{10, 0, 0, 1}, addr)
	echoes(t, new("ann"), []byte(`"ann"`))
	echoes(t, []byte(`"ann"`), new("ann"))
	echoes(t, new("ann"), `"ann"`)
	echoes(t, new([]byte("ann")), []byte(`"YW5u"`))
	echoes(t, "ann", userID("ann"))

	const textForms = 0b1111
	require.Zero(t, formsOf[*netip.Addr, netip.Addr](Auto).encode()&textForms)
	require.Zero(t, formsOf[*string, *[]byte](Auto))
	require.Zero(t, formsOf[filter, *filter](Auto))
	require.Zero(t, formsOf[time.Time, *time.Time](Auto))
}
