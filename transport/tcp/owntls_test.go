package tcp

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// startWithOwnTLS starts a node whose Listener and Dial bring TLS. The node trusts a server with the name "service".
func startWithOwnTLS(t *testing.T, p *pipes, cfg Config, identity *transport.Identity) *Transport {
	cfg.Listener = tls.NewListener(p.listen(string(cfg.ID)+":1"), identity.ServerTLS())
	cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		raw, err := p.dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return tls.Client(raw, identity.ClientTLS("service")), nil
	}
	link, err := Start(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, link.Close()) })
	return link
}

func TestNameCheckOnTheTLSOfAListener(t *testing.T) {
	for name, test := range map[string]struct {
		sender, certificate coterie.NodeID
		skip                bool
		rejection           string
	}{
		"own certificate":             {"a", "a", false, ""},
		"shared certificate":          {"a", "service", false, "InsecureSkipNameCheck"},
		"shared certificate, skipped": {"a", "service", true, ""},
		"unknown node, skipped":       {"z", "service", true, errStranger.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var p pipes
				var senderLog, receiverLog journal
				ca := mustCA(t)
				cfg := Config{ID: "b", Peers: peers("a"), InsecureSkipNameCheck: test.skip, Log: receiverLog.logger()}
				receiver := startWithOwnTLS(t, &p, cfg, mustIdentity(t, ca, "service"))
				cfg = Config{ID: test.sender, Peers: peers("b"), Log: senderLog.logger()}
				sender := startWithOwnTLS(t, &p, cfg, mustIdentity(t, ca, test.certificate))
				require.NoError(t, sender.Send("b", nil))
				time.Sleep(10 * time.Second)
				require.Equal(t, test.rejection == "", receiver.Metrics().Connected == 1)
				require.Contains(t, senderLog.String(), test.rejection)
				require.Contains(t, receiverLog.String(), test.rejection)
				require.Equal(t, test.skip, strings.Contains(receiverLog.String(), "left to Config.Listener"))
			})
		})
	}
}

func TestNameCheckOfAnIdentityCannotBeSkipped(t *testing.T) {
	identity := mustIdentity(t, mustCA(t), "a")
	_, err := Start(Config{ID: "a", Listen: "127.0.0.1:0", TLS: identity, InsecureSkipNameCheck: true})
	require.ErrorContains(t, err, "Config.InsecureSkipNameCheck")
}
