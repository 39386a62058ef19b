package main

import (
	"crypto/x509"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/sealed"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

// policed is a node with the policy of the manual, and its queue mail.
type policed struct {
	*node
	certs, policy string
}

func startPoliced(t *testing.T) policed {
	t.Helper()
	p := policed{newNodes(t, "a")[0], t.TempDir(), filepath.Join(t.TempDir(), "policy.txt")}
	call("", "certs", "-dir", p.certs, "a="+p.http, "admin", "shop", "mailer", "prometheus", "cron", "guest").ok(t)
	saveText(t, p.policy, blockOf(t, "operations.md", "Give callers rights"))
	p.client = certFlags(p.certs, "admin")
	p.serve(append(certFlags(p.certs, "a"), "-id", "a", "-dir", p.dir, "-listen", p.peer, "-policy-file", p.policy, "-election-timeout", "300ms")...)
	p.retry("queue", "declare", "mail", `{"topics":["order.*"]}`)
	return p
}

func (p policed) as(caller string, words ...string) result {
	return call("", slices.Concat(words, certFlags(p.certs, caller), []string{"-url", p.http})...)
}

func (p policed) dial(caller string) *embed.Client {
	files := certFlags(p.certs, caller)
	identity, err := transport.LoadIdentity(files[1], files[3], files[5])
	require.NoError(p.t, err)
	client, err := embed.Dial(p.t.Context(), embed.ClientConfig{Peers: map[coterie.NodeID]string{"a": p.peer}, ID: coterie.NodeID(caller), TLS: identity})
	require.NoError(p.t, err)
	p.t.Cleanup(func() { client.Close() })
	return client
}

func TestEachCallerHasOnlyTheRightsOfThePolicy(t *testing.T) {
	t.Parallel()
	p := startPoliced(t)
	for _, c := range []struct{ command, callers string }{
		{"put config/a 1", ""},
		{"get config/a", "shop"},
		{"put shop/a 1", "shop"},
		{"get -prefix shop/", "shop"},
		{"get -prefix shop", ""},
		{"queue publish order.paid 1", "shop"},
		{"queue take mail", "mailer"},
		{"queue purge mail", "mailer"},
		{"queue purge mail.dead", ""},
		{`queue declare mail {"topics":["order.>"]}`, "mailer"},
		{`queue declare mail {"topics":[">"]}`, ""},
		{"queue list", ""},
		{"status", "prometheus cron"},
		{"backup " + t.TempDir(), "cron"},
		{"member lead a", ""},
	} {
		for _, caller := range []string{"admin", "shop", "mailer", "prometheus", "cron", "guest"} {
			r := p.as(caller, strings.Fields(c.command)...)
			if caller == "admin" || strings.Contains(c.callers, caller) {
				assert.Zero(t, r.code, "%s: %s: %s", caller, c.command, r.log)
			} else {
				assert.Contains(t, r.log, "forbidden", "%s: %s", caller, c.command)
			}
		}
	}

	ctx, shop := t.Context(), p.dial("shop")
	place := func(key, topic string) error {
		_, err := shop.Commit(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: key}}}, mq.Batch{Publish: []mq.Message{{Topic: topic}}})
		return err
	}
	require.NoError(t, place("shop/b", "order.paid"))
	require.ErrorIs(t, place("config/b", "order.paid"), rpc.ErrForbidden)
	require.ErrorIs(t, place("shop/b", "refund"), rpc.ErrForbidden)
	_, err := shop.Queues().Purge(ctx, "mail")
	require.ErrorIs(t, err, rpc.ErrForbidden)
	removed, err := p.dial("mailer").Queues().Purge(ctx, "mail")
	require.NoError(t, err)
	require.Equal(t, 1, removed)
}

func TestADenialNamesTheLineThatThePolicyLacks(t *testing.T) {
	t.Parallel()
	p := startPoliced(t)
	p.as("shop", "put", "config/a", "1").fails(t, exitFailed, `lacks the right write for the key "config/a"`)
	p.as("mailer", "queue", "purge", "mail.dead").fails(t, exitFailed, `lacks the right manage for "mail.dead"`)
	p.as("guest", "get", "config/a").fails(t, exitFailed, `lacks the right read for the key "config/a"`)
	_, err := p.dial("shop").Queues().Commit(t.Context(), mq.Batch{Publish: []mq.Message{{Topic: "order.paid"}, {Topic: "refund"}}})
	require.ErrorContains(t, err, `lacks the right publish for the topic "refund"`)
	for _, line := range []string{`shop.*write.*config/a`, `mailer.*manage.*mail\.dead`, `guest.*read.*config/a`, `shop.*publish.*refund`} {
		assert.Regexp(t, "call rejected.*"+line, p.log.String())
	}
}

func TestAReloadChangesRightsAndSparesOtherCallers(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	p := startPoliced(t)
	ctx, shop, mailer := t.Context(), p.dial("shop"), p.dial("mailer")
	var waits sync.WaitGroup
	waits.Go(func() { assert.Contains(t, p.as("mailer", "queue", "take", "mail", "-wait", "50s").out, "letter") })
	waits.Go(func() {
		taken, err := mailer.Queues().Take(ctx, mq.Take{Queue: "mail", Wait: time.Minute})
		assert.NoError(t, err)
		assert.Len(t, taken, 1)
	})
	waits.Go(func() {
		r := p.as("shop", "watch", "config/a")
		r.fails(t, exitFailed, "forbidden")
		assert.NotContains(t, r.out, "secret")
	})
	p.logsAfter("file loaded", func() { saveText(t, p.policy, "guest all\nmailer consume mail\nshop publish order.*\n") })

	p.as("admin", "status").fails(t, exitFailed, "forbidden")
	p.as("guest", "put", "config/a", "secret").ok(t)
	_, err := shop.KV().Put(ctx, "shop/a", nil)
	assert.ErrorIs(t, err, rpc.ErrForbidden)
	for range 2 {
		p.as("shop", "queue", "publish", "order.paid", "letter").ok(t)
	}
	waits.Wait()
}

func TestServeRejectsABrokenPolicyWithItsLine(t *testing.T) {
	path, dir := filepath.Join(t.TempDir(), "policy.txt"), filepath.Join(t.TempDir(), "data")
	words := []string{"serve", "-dir", dir, "-http", "127.0.0.1:0", "-policy-file", path}
	call("", words...).fails(t, exitUsage, "give -cert-file")
	for _, line := range []string{
		"shop", "shop reed a", "shop read", "shop read a/", "shop read a/*/b", "shop read a, b", `shop read "a`, `shop read "a"b`, `shop read ""`,
		"shop read “a”", "shop read a // not b", "shop read a# not b", "shop read caf\xe9", "shop read a\u200b", "s\x00h\x00",
		"shop publish", "shop publish order*", "shop all shop/*", "shop: all", "* inspect", "localhost all",
	} {
		saveText(t, path, "admin all\r\n\r\n"+line)
		call("", append(words, certFlags(dir, "a")...)...).fails(t, exitUsage, path+": line 3: ")
	}
	assert.NoDirExists(t, dir)
}

func TestNoWordWidensTheRightOfItsLine(t *testing.T) {
	for remedy, endings := range map[string][]string{
		"give each right a line": {"read config/*", "READ config/*", "read: config/*", "mailer consume mail", "backup config/*"},
		"#": {
			"-- not config/*", "--not config/*", "cart-- not config/*", "// not config/*", "//not config/*", "; not config/*",
			"- not config/*", "\u2013 not config/*", "\u2014not config/*", "(not config/* yet)", "<!-- config/* -->",
		},
	} {
		for _, ending := range endings {
			_, err := parsePolicy([]byte("admin all\nshop write shop/* " + ending))
			require.ErrorContains(t, err, "line 2: word ", ending)
			require.ErrorContains(t, err, remedy, ending)
		}
	}
}

func TestQuotesMakeAnyWordAnObject(t *testing.T) {
	callers, err := parsePolicy([]byte(`read write "read" "--x" reader a--b -1` + "\n" + `read consume backup`))
	require.NoError(t, err)
	require.Equal(t, []kv.Span{kv.Key("read"), kv.Key("--x"), kv.Key("reader"), kv.Key("a--b"), kv.Key("-1")}, callers["read"].write)
	require.Equal(t, []string{"backup"}, callers["read"].queues.Consume)
}

func TestAKeyInBase64IsNoComment(t *testing.T) {
	file := &sealFile{keys: new(sealed.Keys)}
	require.NoError(t, file.load([]byte("1 "+strings.Repeat("/", 42)+"8=")))
}

func TestAPolicyReadsAsPeopleSaveIt(t *testing.T) {
	const text = "# the shop's rights\nshop read a/* \"b#,\" # not c\nshop read d\n"
	for _, saved := range []string{
		text, "\ufeff" + text, strings.TrimSpace(text), "# caf\xe9\n" + text, strings.ReplaceAll(text, "read", "READ"),
		strings.ReplaceAll(text, "\n", " \r\n\r\n "), strings.ReplaceAll(text, "\n", "\r"),
		strings.ReplaceAll(text, " ", "\t"), strings.ReplaceAll(text, " ", "\u00a0"),
	} {
		callers, err := parsePolicy([]byte(saved))
		require.NoError(t, err, saved)
		require.Equal(t, []kv.Span{kv.Prefix("a/"), kv.Key("b#,"), kv.Key("d")}, callers["shop"].read, saved)
	}
}

func TestACallerIsTheFirstKnownNameOfItsCertificate(t *testing.T) {
	f := newPolicyFile(nil)
	require.NoError(t, f.load([]byte("admin all\nshop inspect")))
	cert := &x509.Certificate{DNSNames: []string{"guest", "shop"}, URIs: []*url.URL{{Scheme: "mailto", Opaque: "admin"}}}
	require.Equal(t, "shop", f.nameOf(cert))
	cert.URIs[0].Scheme = "coterie"
	require.Equal(t, "admin", f.nameOf(cert))
}

func TestBackupAndWriteTogetherPermitARestore(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	p, dir := startPoliced(t), t.TempDir()
	p.as("cron", "backup", dir).ok(t)
	p.retry("queue", "delete", "mail")
	p.retry("queue", "delete", "mail.dead")
	p.as("cron", "restore", dir).fails(t, exitFailed, "forbidden")
	p.logsAfter("file loaded", func() { saveText(t, p.policy, "cron backup\ncron write *\n") })
	p.as("cron", "restore", dir).ok(t)
}
