package main

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/coterie-go/coterie/consensus/internal/wholefile"
	"github.com/coterie-go/coterie/transport"
)

// certWord matches NAME[=HOST,...]. The name is safe for a file and in a URI.
var certWord = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}(=[][\w.:*,-]*)?$`)

func certs(r *run) error {
	dir := r.flags.String("dir", "certs", "the `directory` of the files; its authority is used again")
	days := r.flags.Int("days", 365, "how long a certificate is good")
	renew := r.flags.Bool("renew", false, "replace existing certificates, and keep their keys; they keep their hosts unless you name hosts")
	if err := r.parse(); err != nil {
		return err
	}
	for _, word := range r.words {
		name, _, _ := strings.Cut(word, "=")
		if !certWord.MatchString(word) || name == "roots" || strings.HasSuffix(name, "-key") || *days < 1 || *days > 3650 {
			return r.usage(fmt.Errorf("%q for %d days: want letters, digits and .-_, but not roots or NAME-key, for 1 to 3650 days; "+
				"a space goes between two nodes", word, *days))
		}
		if _, err := os.Stat(filepath.Join(*dir, name+".pem")); err == nil && !*renew {
			return fmt.Errorf("%s has a certificate of %s already; replace it by -renew", *dir, name)
		}
		for _, file := range []string{name + ".pem", name + "-key.pem", "roots.pem"} {
			if _, err := os.Stat(filepath.Join(*dir, file)); err != nil && *renew { // a wrong directory must not get a new authority
				return fmt.Errorf("%w; give the directory of the certificate by -dir, or leave out -renew", err)
			}
		}
	}
	authority, err := loadAuthority(*dir)
	for i := 0; i < len(r.words) && err == nil; i++ {
		name, hosts, named := strings.Cut(r.words[i], "=")
		template := &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, URIs: []*url.URL{{Scheme: "coterie", Opaque: name}}, NotAfter: time.Now().AddDate(0, 0, *days),
			KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}
		for _, host := range strings.FieldsFunc(hosts+",localhost,127.0.0.1,::1", func(r rune) bool { return r == ',' }) {
			if bare, _, err := net.SplitHostPort(host); err == nil {
				host = bare
			}
			if ip := net.ParseIP(host); ip != nil {
				template.IPAddresses = append(template.IPAddresses, ip)
			} else {
				template.DNSNames = append(template.DNSNames, host)
			}
		}
		base := filepath.Join(*dir, name)
		if previous, err := tls.LoadX509KeyPair(base+".pem", base+"-key.pem"); err == nil && !named {
			template.IPAddresses, template.DNSNames = previous.Leaf.IPAddresses, previous.Leaf.DNSNames
		}
		if err := keepPrevious(base); *renew && err != nil {
			return err
		}
		if err = issue(base, template, authority); err == nil {
			_, _ = fmt.Fprintf(r.out, "%s: -cert-file %[2]s.pem -key-file %[2]s-key.pem -roots-file %s\n", name, base, filepath.Join(*dir, "roots.pem"))
		}
	}
	return err
}

// keepPrevious copies the certificate that a renewal replaces, because it stays valid and may have to be revoked. It rejects a
// revoked certificate, because a renewal keeps the key.
func keepPrevious(base string) error {
	previous, err := transport.LoadIdentity(base+".pem", base+"-key.pem", filepath.Join(filepath.Dir(base), "roots.pem"))
	if err != nil {
		return err
	}
	leaf := previous.Certificate.Leaf
	if err := previous.ServerTLS().VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}}); err != nil {
		return fmt.Errorf("%w; for a new key, move %s.pem* and %[2]s-key.pem away, and leave out -renew", err, base)
	}
	return writePEM(base+".pem."+leaf.SerialNumber.Text(16), "CERTIFICATE", leaf.Raw, os.Rename)
}

func loadAuthority(dir string) (*tls.Certificate, error) {
	base := filepath.Join(dir, "roots")
	if _, err := os.Stat(base + ".pem"); errors.Is(err, fs.ErrNotExist) {
		err = cmp.Or(os.MkdirAll(dir, 0o700), issue(base, &x509.Certificate{
			Subject: pkix.Name{CommonName: "coterie authority " + rand.Text()[:8]}, NotAfter: time.Now().AddDate(20, 0, 0),
			IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		}, nil))
		if err != nil {
			return nil, err
		}
	}
	authority, err := tls.LoadX509KeyPair(base+".pem", base+"-key.pem")
	if err != nil {
		return nil, fmt.Errorf("the authority: %w; run this command in the directory that has roots-key.pem", err)
	}
	return &authority, nil
}

// issue writes base.pem, and base-key.pem unless it exists. Without an authority the certificate signs itself.
func issue(base string, template *x509.Certificate, authority *tls.Certificate) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // browsers do not take Ed25519
	if err != nil {
		return err
	}
	if previous, err := tls.LoadX509KeyPair(base+".pem", base+"-key.pem"); err == nil && authority != nil {
		if key, _ = previous.PrivateKey.(*ecdsa.PrivateKey); key == nil {
			return fmt.Errorf("%s-key.pem is not an ECDSA key; move the files of this name away", base)
		}
	} else {
		der, _ := x509.MarshalPKCS8PrivateKey(key) // it knows this curve
		if err := writePEM(base+"-key.pem", "PRIVATE KEY", der, os.Link); err != nil {
			return fmt.Errorf("%w; move the files of this name away", err)
		}
	}
	if template.NotBefore = time.Now().Add(-time.Hour); authority == nil { // clocks differ
		authority = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, authority.Leaf, key.Public(), authority.PrivateKey)
	if err != nil {
		return err
	}
	return writePEM(base+".pem", "CERTIFICATE", der, os.Rename)
}

// writePEM writes a whole file or none, because a running node may read it. With os.Link it replaces no file.
func writePEM(name, kind string, der []byte, publish func(from, to string) error) error {
	return wholefile.Write(name, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600, publish)
}
