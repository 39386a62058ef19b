package main

import (
	"context"
	"testing"
)

func TestClientNeedsInsecureForPlainHTTPBeyondTheLoopback(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // so that nothing is dialled
	get := func(flags ...string) result {
		var out, log output
		code := execute(&run{ctx: ctx, words: append([]string{"get", "key"}, flags...), out: &out, log: &log})
		return result{code, out.String(), log.String()}
	}
	get("-url", "192.0.2.7:8080").fails(t, exitUsage, "use https with -roots-file, -cert-file and -key-file, or give -insecure")
	get("-url", "https://192.0.2.7:8080").fails(t, exitFailed, "context canceled")
	get("-url", "192.0.2.7:8080", "-insecure").fails(t, exitFailed, "context canceled")
	t.Setenv("COTERIE_INSECURE", "true")
	get("-url", "192.0.2.7:8080").fails(t, exitFailed, "context canceled")
}
