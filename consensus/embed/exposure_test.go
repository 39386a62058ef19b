package embed

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

func TestStartRejectsAnExposedNode(t *testing.T) {
	for name, cfg := range map[string]Config{
		"Listen":   {Listen: ":99999"}, // no process can listen there
		"Listener": {Listener: testkit.Outward(listen(t))},
	} {
		cfg.Dir = filepath.Join(t.TempDir(), "data")
		_, err := Start(cfg)
		require.ErrorIs(t, err, exposure.ErrExposed, name)
		require.Regexp(t, "^embed: Config.TLS is nil, .* set TLS, or set Insecure", err.Error())
		require.NoDirExists(t, cfg.Dir)
	}
	for name, peers := range map[string]map[id]string{
		"a name opens all interfaces": {"a": "a.example:7000"},
		"a peer is far":               {"a": "127.0.0.1:7000", "b": "192.0.2.7:7000"},
	} {
		cfg := Config{ID: "a", Dir: "data", Peers: peers}
		require.ErrorIs(t, cfg.validate(), exposure.ErrExposed, name)
		cfg.CertFile, cfg.KeyFile, cfg.RootsFile = "a.pem", "a-key.pem", "roots.pem"
		require.NoError(t, cfg.validate(), name)
	}
}

func TestPortBeyondTheLoopbackServesPeersAndClients(t *testing.T) {
	ca := must(transport.NewThrowawayCA())
	for name, identity := range map[string]func(id) *transport.Identity{
		"TLS":      func(name id) *transport.Identity { return must(ca.Identity(name)) },
		"Insecure": func(id) *transport.Identity { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			listeners := map[id]net.Listener{"a": listen(t), "b": listen(t)}
			peers := map[id]string{"a": listeners["a"].Addr().String(), "b": listeners["b"].Addr().String()}
			for member, l := range listeners {
				node := must(Start(Config{
					ID: member, Dir: t.TempDir(), Peers: peers, Found: true, Listener: testkit.Outward(l),
					TLS: identity(member), Insecure: name == "Insecure", ElectionTimeout: 200 * time.Millisecond,
				}))
				defer func() { require.NoError(t, node.Shutdown(t.Context())) }()
			}
			client := must(Dial(soon(t), ClientConfig{Peers: peers, ID: "client", TLS: identity("client")}))
			defer client.Close()
			must(client.KV().Put(soon(t), "key", nil))
		})
	}
}

func TestDialNamesItsOwnRemedies(t *testing.T) {
	l := listen(t)
	node := must(Start(Config{Dir: t.TempDir(), Listener: l, ElectionTimeout: 100 * time.Millisecond}))
	defer func() { require.NoError(t, node.Shutdown(t.Context())) }()
	ctx := context.WithValue(soon(t), callopt.DialKey{}, func(context.Context, string) (net.Conn, error) {
		return testkit.Far(must(net.Dial("tcp", l.Addr().String()))), nil
	})
	for _, address := range []string{"192.0.2.7:7000", "a.example:7000"} {
		cfg := ClientConfig{Peers: map[id]string{"single": address}}
		_, err := Dial(ctx, cfg)
		require.ErrorIs(t, err, exposure.ErrExposed)
		require.Regexp(t, "^embed: ClientConfig.Peers: .* set TLS, or set Insecure", err.Error())
		cfg.Insecure = true
		require.NoError(t, must(Dial(ctx, cfg)).Close())
	}
}

func TestHandlersGiveStrangersOnlyTheProbes(t *testing.T) {
	get := func(handler http.Handler, path string, headers ...string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil)
		r.RemoteAddr = "192.0.2.99:50000"
		if len(headers) > 0 {
			r.Header.Set(headers[0], headers[1])
		}
		handler.ServeHTTP(w, r)
		return w
	}
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		_, node := singleSite(t, func(cfg *Config) { cfg.Log = log.Logger() })
		for path, handler := range map[string]http.Handler{"/v1/admin/backup": node.Handler(), "/v1/kv": node.DataHandler(), "/metrics": node.AdminHandler()} {
			response := get(handler, path)
			require.Equal(t, http.StatusForbidden, response.Code, path)
			require.Contains(t, response.Body.String(), "client certificates, set Config.Guard, or set Config.Insecure")
			require.Equal(t, http.StatusOK, get(handler, "/healthz").Code)
			require.Equal(t, http.StatusOK, get(handler, "/readyz").Code)
		}
		require.Contains(t, log.String(), "HTTP request rejected")

		_, node = singleSite(t, func(cfg *Config) { cfg.Insecure = true })
		require.Equal(t, http.StatusOK, get(node.Handler(), "/v1/kv").Code)
		require.Equal(t, http.StatusForbidden, get(node.Handler(), "/v1/kv", "Sec-Fetch-Site", "cross-site").Code)

		_, node = guardedSite(t)
		require.Equal(t, http.StatusUnauthorized, get(node.Handler(), "/v1/kv").Code)
		require.Equal(t, http.StatusOK, get(node.Handler(), "/v1/kv", bearer(allRights...)...).Code)
	})
}

func TestLoadConfigReadsInsecure(t *testing.T) {
	insecure := func(file string, variables []string, args ...string) bool {
		cfg, _, err := loadWith(t, file, variables, args...)
		require.NoError(t, err)
		return cfg.Insecure
	}
	require.False(t, insecure("{}", nil))
	require.True(t, insecure("{}", nil, "-insecure"))
	require.True(t, insecure("{}", []string{"COTERIE_INSECURE=true"}))
	require.True(t, insecure(`{"insecure": true}`, nil))
}
