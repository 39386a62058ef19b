package main

import (
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHelloChoosesTheProtocol(t *testing.T) {
	t.Parallel()
	l := startLocal(t, 0, "a")
	require.NoError(t, l.clients[0].Set(t.Context(), "{k}a", "$-1", 0).Err())
	const (
		commands = "GET k\r\nMGET {k}a k\r\nCONFIG GET save\r\nQUIT\r\n"
		resp2    = `\$-1\r\n\*2\r\n\$3\r\n\$-1\r\n\$-1\r\n\*2\r\n\$4\r\nsave\r\n\$0\r\n\r\n\+OK\r\n$`
		resp3    = `_\r\n\*2\r\n\$3\r\n\$-1\r\n_\r\n%1\r\n\$4\r\nsave\r\n\$0\r\n\r\n\+OK\r\n$`
	)
	for greeting, want := range map[string]string{
		"PING":                    `\+PONG\r\n` + resp2,
		"HELLO":                   `\*12\r\n.*proto\r\n:2.*` + resp2,
		"HELLO 3":                 `%6\r\n.*proto\r\n:3.*` + resp3,
		"HELLO 3 SETNAME ann":     `%6.*` + resp3,
		"GET k\r\nHELLO 3":        `\$-1\r\n%6.*` + resp3,
		"HELLO 3\r\nHELLO 2":      `%6.*\*12.*` + resp2,
		"HELLO 4":                 `-NOPROTO.*` + resp2,
		"HELLO 3 AUTH ann secret": `-ERR this server has no passwords.*` + resp2,
	} {
		socket, err := net.Dial("tcp", l.nodes[0].Listen)
		require.NoError(t, err)
		io.WriteString(socket, greeting+"\r\n"+commands)
		response, _ := io.ReadAll(socket)
		socket.Close()
		require.Regexp(t, "(?s)^"+want, string(response), greeting)
	}
}

func TestNodeRedis(t *testing.T) {
	directory := os.Getenv("COTERIE_NODE_REDIS")
	if directory == "" {
		t.Skip("COTERIE_NODE_REDIS names a directory with the npm package redis in node_modules")
	}
	address := startLocal(t, 0, "a").nodes[0].Listen
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // a rejected client may retry forever
	defer cancel()
	script := exec.CommandContext(ctx, "node", "testdata/node-redis.cjs", "redis://"+address)
	script.Env = append(os.Environ(), "NODE_PATH="+filepath.Join(directory, "node_modules"))
	out, err := script.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "done")
}
