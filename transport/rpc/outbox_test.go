package rpc

import (
	"io"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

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
