package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

type (
	userID string
	digest []byte
	level  string // marshals itself
)

func (l level) MarshalText() ([]byte, error) { return []byte("level " + l), nil }

func (l *level) UnmarshalText(b []byte) error {
	_, err := fmt.Sscanf(string(b), "level %s", l)
	return err
}

// sameText has a server of one pair of types called by a client of another, as a call and as a stream.
func sameText[Req, Resp, ServerReq, ServerResp ~string | ~[]byte](t *testing.T) {
	t.Helper()
	const text = "\"ann\" \x01 ü"
	t.Run(fmt.Sprintf("%T to %T, %T to %T", *new(Req), *new(ServerReq), *new(ServerResp), *new(Resp)), func(t *testing.T) {
		s := newTestServer(t, ServerConfig{})
		Handle(s, "same", func(_ context.Context, req ServerReq) (ServerResp, error) {
			require.Equal(t, text, string(req))
			return ServerResp(req), nil
		})
		HandleStream(s, "stream", func(_ context.Context, stream *Stream[ServerResp, ServerReq]) error {
			for {
				req, err := stream.Recv()
				if err != nil {
					return nil
				}
				require.Equal(t, text, string(req))
				if err := stream.Send(ServerResp(req)); err != nil {
					return err
				}
			}
		})
		c := newTestClient(t, ClientConfig{Addr: mustListen(t, s)})
		resp, err := Call[Req, Resp](t.Context(), c, "same", Req(text))
		require.NoError(t, err)
		require.Equal(t, text, string(resp))
		stream, err := Open[Req, Resp](t.Context(), c, "stream")
		require.NoError(t, err)
		defer stream.Close()
		require.NoError(t, stream.Send(Req(text)))
		resp, err = stream.Recv()
		require.NoError(t, err)
		require.Equal(t, text, string(resp))
		stream.CloseSend()
		_, err = stream.Recv()
		require.ErrorIs(t, err, io.EOF)
	})
}

// A string or byte slice arrives as it was sent, whatever name either side gives its type.
func TestNamedStringsAndBytes(t *testing.T) {
	sameText[userID, string, string, userID](t)
	sameText[string, userID, userID, string](t)
	sameText[userID, userID, userID, userID](t)
	sameText[digest, []byte, []byte, digest](t)
	sameText[[]byte, digest, digest, []byte](t)
	sameText[userID, digest, digest, userID](t)
	sameText[userID, []byte, []byte, userID](t)
	sameText[string, []byte, digest, userID](t)
}

// The server does not adapt to types that marshal themselves, nor to a client that sends no form.
func TestFormsOfOthersStay(t *testing.T) {
	require.Zero(t, formOf[level](Auto))
	require.Zero(t, formOf[json.RawMessage](Auto))
	require.Zero(t, formOf[[]level](Auto))
	require.Zero(t, formOf[string](JSON))
	require.Equal(t, formRaw, formOf[string](Auto))
	got, err := decodeFrom[userID](Auto, []byte(`"ann"`), 0)
	require.NoError(t, err)
	require.Equal(t, userID("ann"), got)
	b, err := encodeTo(Auto, nil, userID("ann"), 0)
	require.NoError(t, err)
	require.Equal(t, `"ann"`, string(b))
	_, err = encode(Auto, nil, userID("\xff"))
	require.ErrorContains(t, err, "UTF-8", "JSON would alter it")

	s := newTestServer(t, ServerConfig{})
	Handle(s, "raw", func(_ context.Context, req json.RawMessage) (level, error) { return level(req[1 : len(req)-1]), nil })
	c := newTestClient(t, ClientConfig{Addr: mustListen(t, s)})
	up, err := Call[string, level](t.Context(), c, "raw", `"high"`)
	require.NoError(t, err)
	require.Equal(t, level("high"), up)
}
