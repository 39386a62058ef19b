package rpc

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/callopt"
)

func TestHandlerLearnsThatItsResponseIsSent(t *testing.T) {
	s, sent := newTestServer(t, ServerConfig{}), make(chan struct{})
	Handle(s, "large", func(ctx context.Context, _ []byte) ([]byte, error) {
		ctx.Value(callopt.ResponderKey{}).(callopt.Responder).AfterSent(func() { close(sent) })
		return make([]byte, 1<<20), nil
	})
	response, err := Call[[]byte, []byte](t.Context(), newTestClient(t, ClientConfig{Addr: mustListen(t, s)}), "large", nil)
	require.NoError(t, err)
	require.Len(t, response, 1<<20)
	<-sent
}

func TestAfterWriteWaitsForTheWriteOrTheEnd(t *testing.T) {
	for name, finish := range map[string]func(*outbox, *io.PipeReader){
		"written": func(_ *outbox, r *io.PipeReader) { go func() { _, _ = io.Copy(io.Discard, r) }() },
		"closed":  func(o *outbox, r *io.PipeReader) { o.close(io.EOF); _ = r.Close() },
	} {
		synctest.Test(t, func(t *testing.T) {
			r, w := io.Pipe()
			defer r.Close()
			o := &outbox{to: w, fail: func(error) {}, wg: new(sync.WaitGroup)}
			require.NoError(t, o.push(kindResponse, nil, make([]byte, 1<<20), 0, inline))
			sent := make(chan struct{}, 2)
			o.afterWrite(func() { sent <- struct{}{} })
			synctest.Wait()
			require.Empty(t, sent, name)
			finish(o, r)
			o.wg.Wait()
			require.Len(t, sent, 1, name)
			if name == "written" {
				require.Zero(t, cap(o.buf)+cap(o.spare))
			}
			o.afterWrite(func() { sent <- struct{}{} })
			o.wg.Wait()
			require.Len(t, sent, 2, name)
		})
	}
}
