package transport_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"log/slog"
	"math/big"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/transport"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// issued is a certificate that may issue others.
type issued struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

// issue makes a root if it is called on the zero value.
func (by issued) issue(name string, serial int64) issued {
	public, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, SerialNumber: big.NewInt(serial), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	if by.cert == nil {
		by = issued{template, key}
	}
	return issued{must(x509.ParseCertificate(must(x509.CreateCertificate(nil, template, by.cert, public, by.key)))), key}
}

func inPEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func (by issued) String() string { return inPEM("CERTIFICATE", by.cert.Raw) }

func (by issued) list(number, serial int64, extensions ...pkix.Extension) string {
	signer := *by.cert
	signer.KeyUsage = x509.KeyUsageCRLSign // the certificate lacks it, as older authorities do
	return inPEM("X509 CRL", must(x509.CreateRevocationList(nil, &x509.RevocationList{
		Number: big.NewInt(number), NextUpdate: time.Unix(number, 0), ExtraExtensions: extensions,
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(serial), RevocationTime: time.Now()}},
	}, &signer, by.key)))
}

func (by issued) trusting(roots ...any) (*transport.Identity, error) {
	return transport.ParseIdentity([]byte(by.String()), []byte(inPEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(by.key)))), fmt.Append(nil, roots...))
}

func showing(chain ...issued) (state tls.ConnectionState) {
	for _, each := range chain {
		state.PeerCertificates = append(state.PeerCertificates, each.cert)
	}
	return state
}

func TestAListRevokesTheCertificatesOfItsSignerOnly(t *testing.T) {
	root, twin := issued{}.issue("root", 1), issued{}.issue("root", 1)
	middle := root.issue("middle", 2)
	lower := middle.issue("lower", 4)
	node, far := root.issue("n", 3), middle.issue("n", 3)
	for i, c := range []struct {
		roots []any
		shown tls.ConnectionState
		want  error
	}{
		{[]any{root.list(1, 3), root}, showing(node), transport.ErrRevoked},
		{[]any{root, root.list(1, 3), root.list(2, 9)}, showing(node), transport.ErrRevoked},
		{[]any{root, root.list(1, 3)}, showing(far, middle), nil},
		{[]any{root, twin, twin.list(1, 3)}, showing(node), nil},
		{[]any{root, root.list(1, 2)}, showing(far, middle), transport.ErrRevoked},
		{[]any{root, middle, middle.list(1, 3)}, showing(far), transport.ErrRevoked},
		{[]any{lower, middle, root, root.list(1, 2)}, showing(lower.issue("n", 5)), transport.ErrRevoked},
	} {
		identity := must(node.trusting(c.roots...))
		require.ErrorIs(t, identity.ClientTLS("n").VerifyConnection(c.shown), c.want, i)
		require.ErrorIs(t, identity.ServerTLS().VerifyConnection(c.shown), c.want, i)
	}
}

func TestAListThatCannotBeUsedIsAnError(t *testing.T) {
	root := issued{}.issue("root", 1)
	block, _ := pem.Decode([]byte(root.list(1, 2)))
	for text, list := range map[string]string{
		"no root has signed it": issued{}.issue("root", 1).list(1, 2),
		"delta list":            root.list(1, 2, pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 27}, Value: []byte{2, 1, 0}}),
		"it is damaged":         inPEM("X509 CRL", block.Bytes[1:]),
		"in DER":                string(block.Bytes),
		"truncated or damaged":  strings.ReplaceAll(root.list(1, 2), "-----", "—"),
	} {
		_, err := root.trusting(root, list)
		require.ErrorContains(t, err, text)
	}
	require.Error(t, mustCA(t).Revoke(mustIdentity(t, mustCA(t), "a")))
}

func TestRenewRejectsAnOlderOrADroppedList(t *testing.T) {
	root, twin := issued{}.issue("root", 1), issued{}.issue("root", 1)
	middle := root.issue("middle", 2)
	identity := must(root.trusting(root))
	renew := func(roots ...any) error { return identity.Renew(must(root.trusting(roots...))) }
	require.NoError(t, renew(root, root.list(5, 9), root.list(3, 9), twin, twin.list(7, 9)))
	require.NoError(t, renew(twin, twin.list(7, 9), root, root.list(5, 9)))
	require.ErrorContains(t, renew(root, root.list(4, 9)), "older than the current list 5")
	require.ErrorContains(t, renew(root, root.list(5, 8)), "lost the serial number 9")
	require.ErrorContains(t, renew(root), "lack its revocation list")
	require.ErrorContains(t, identity.Renew(&transport.Identity{Certificate: identity.Certificate, Roots: identity.Roots}), "lack its")
	require.EqualValues(t, 5, identity.NextUpdate().Unix())

	require.NoError(t, renew(root, root.list(5, 9), middle, middle.list(1, 9)), "a root leaves with its list")
	require.ErrorContains(t, renew(root, root.list(5, 9)), "middle", "its certificates are still valid")
	require.NoError(t, renew(root, root.list(6, 2)))
}

func TestAfterRevokedCallsOnceUnlessItWasStopped(t *testing.T) {
	root := issued{}.issue("root", 1)
	identity, calls := must(root.trusting(root)), ""
	watch := func(name string, serial int64) func() {
		return identity.AfterRevoked(showing(root.issue(name, serial)), func(error) { calls += name })
	}
	watch("a", 2)
	watch("b", 2)()
	watch("c", 3)
	for range 2 {
		require.NoError(t, identity.Renew(must(root.trusting(root, root.list(1, 2)))))
	}
	watch("d", 2)
	require.Equal(t, "ad", calls)
}

func TestRenewEndsAllRevokedConnectionsDespiteAPanic(t *testing.T) {
	root := issued{}.issue("root", 1)
	identity, ended := must(root.trusting(root)), 0
	for range 3 {
		identity.AfterRevoked(showing(root.issue("a", 2)), func(error) {
			identity.Expires()
			if ended++; ended == 1 {
				panic(habittest.ErrPanic)
			}
		})
	}
	require.True(t, habittest.Survive(func() { _ = identity.Renew(must(root.trusting(root, root.list(1, 2)))) }))
	require.Equal(t, 3, ended)
}

func TestFilesThatDoNotMatchLeaveTheOldIdentityInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		ca, dir := mustCA(t), t.TempDir()
		identity := mustIdentity(t, ca, "a")
		require.ErrorContains(t, transport.WatchIdentity(t.Context(), identity, transport.WatchConfig{Interval: -1}), "CertFile")
		cfg := transport.WatchConfig{CertFile: dir + "/c", KeyFile: dir + "/k", RootsFile: dir + "/r", Log: slog.New(slog.NewTextHandler(&log, nil))}
		watch := func(d time.Duration, files ...[]byte) {
			for i, content := range files {
				require.NoError(t, os.WriteFile([]string{cfg.CertFile, cfg.KeyFile, cfg.RootsFile}[i], content, 0o600))
			}
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			require.ErrorIs(t, transport.WatchIdentity(ctx, identity, cfg), context.DeadlineExceeded)
		}
		before := identity.Expires()
		watch(5 * time.Second)
		cert, key, roots, _ := ca.PEM("a")
		_, otherKey, otherRoots, _ := mustCA(t).PEM("a")
		for _, files := range [][][]byte{{cert[:100], key, roots}, {cert, otherKey, roots}, {cert, key, nil}, {cert, key, otherRoots}} {
			watch(5*time.Second, files...)
		}
		watch(1500*time.Millisecond, cert, key, roots) // one look is not enough
		require.Equal(t, before, identity.Expires())
		watch(5 * time.Second)
		require.Greater(t, identity.Expires(), before)
		require.Equal(t, []int{5, 1}, []int{strings.Count(log.String(), "WARN"), strings.Count(log.String(), "INFO")})
		require.NoError(t, ca.Revoke(identity))
		watch(5*time.Second, cert, key, ca.RootsPEM())
		require.Regexp(t, "revoked=1\n.*own certificate is revoked", log.String())
	})
}

func FuzzRevocationList(f *testing.F) {
	root := issued{}.issue("root", 1)
	block, _ := pem.Decode([]byte(root.list(1, 2)))
	f.Add(block.Bytes)
	f.Fuzz(func(t *testing.T, der []byte) {
		if identity, err := root.trusting(root, inPEM("X509 CRL", der)); err == nil {
			require.ErrorIs(t, identity.ServerTLS().VerifyConnection(showing(root.issue("n", 2))), transport.ErrRevoked)
		}
	})
}

// firstVersion returns a list as openssl ca writes it without crlnumber.
func (by issued) firstVersion(serials ...int64) string {
	algorithm := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 3, 101, 112}} // Ed25519
	fields := []any{algorithm, asn1.RawValue{FullBytes: by.cert.RawSubject}, time.Unix(0, 0).UTC()}
	var entries []any
	for _, serial := range serials {
		entries = append(entries, []any{serial, time.Unix(0, 0).UTC()})
	}
	signed := must(asn1.Marshal(append(fields, entries)))
	signature := asn1.BitString{Bytes: ed25519.Sign(by.key, signed), BitLength: 8 * ed25519.SignatureSize}
	return inPEM("X509 CRL", must(asn1.Marshal([]any{asn1.RawValue{FullBytes: signed}, algorithm, signature})))
}

func TestAListWithoutANumberApplies(t *testing.T) {
	root := issued{}.issue("root", 1)
	emptyForeign := issued{}.issue("other", 1).firstVersion()
	identity, err := root.trusting(root, root.firstVersion(2), emptyForeign)
	require.NoError(t, err)
	for serial, want := range map[int64]error{2: transport.ErrRevoked, 3: nil} {
		shown := tls.ConnectionState{PeerCertificates: []*x509.Certificate{root.issue("a", serial).cert}}
		require.ErrorIs(t, identity.ServerTLS().VerifyConnection(shown), want)
	}
	require.NoError(t, identity.Renew(must(root.trusting(root, root.firstVersion(2, 3)))))
	require.ErrorContains(t, identity.Renew(must(root.trusting(root, root.firstVersion(2)))), "has lost the serial number 3")
}
