package released

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

// starterPod is a process of examples/start/membership.
type starterPod struct {
	*exec.Cmd
	name, address, web string
}

func (p starterPod) call(t require.TestingT, method, path string) string {
	request, err := http.NewRequest(method, "http://"+p.web+path, nil)
	require.NoError(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, response.StatusCode, string(body))
	return strings.TrimSpace(string(body))
}

func (p starterPod) await(t *testing.T, path, want string) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) { require.Equal(t, want, p.call(t, http.MethodGet, path)) }, time.Minute, 20*time.Millisecond)
}

// One pod is upgraded and rolled back. So the count passes through each version.
func TestStarterDeploysOverTheLastRelease(t *testing.T) {
	const program = "./examples/start/membership"
	source := checkout(t, lastRelease)
	t.Parallel()
	previous, current := build(t, source, program), build(t, today, program)
	var old starterPod
	for visits, binary := range []string{previous, current, previous} {
		p := starterPod{name: fmt.Sprint("pod-", visits), address: testkit.Address(t), web: testkit.Address(t)}
		p.Cmd = exec.CommandContext(t.Context(), binary, "-name", p.name, "-address", p.address, "-http", p.web, "-join", old.address)
		require.NoError(t, p.Start())
		t.Cleanup(func() { _ = p.Wait() }) // it has stopped, or the context has killed it
		p.await(t, "/ready", "")
		require.Equal(t, fmt.Sprint(visits), p.call(t, http.MethodGet, "/visits"))
		p.call(t, http.MethodPost, "/visits")
		if old.Cmd != nil {
			for _, each := range []starterPod{old, p} {
				each.await(t, "/pods", fmt.Sprint([]string{old.name, p.name}))
				each.await(t, "/visits", fmt.Sprint(visits+1))
			}
			require.NoError(t, old.Process.Signal(syscall.SIGTERM))
			require.NoError(t, old.Wait())
		}
		old = p
	}
}
