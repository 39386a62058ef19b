package transport

import (
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

// Files that were joined have a mark in the middle, or no line break between two blocks.
var pemRepairs = strings.NewReplacer("\uFEFF", "\n", "\xff\xfe", "\n", "\xfe\xff", "\n", "\r", "\n", "----------BEGIN ", "-----\n-----BEGIN ")

// cleanPEM returns the blocks of a file in a form that encoding/pem reads whole. That package skips, without an error, each block
// that it cannot read.
func cleanPEM(file []byte) (clean []byte, err error) {
	// PEM is ASCII, so UTF-16 differs only by its zero bytes. A joined file may have both encodings.
	text := pemRepairs.Replace(strings.ReplaceAll(string(file), "\x00", ""))
	if strings.Contains(text, "\x06\x03\x55\x1d\x14") { // the identifier of a list's number
		return nil, errors.New("it has a revocation list in DER; convert the list with openssl crl -inform DER")
	}
	var open []byte // the lines since the last BEGIN
	number := 1
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		begins, ends := hasMarker(line, "-----BEGIN "), hasMarker(line, "-----END ")
		// An editor or a mail program may have changed the markers of a block.
		ends = ends || (strings.Contains(line, "END CERTIFICATE") || strings.Contains(line, "END X509 CRL")) && !strings.ContainsAny(line[:1], "#;/")
		if begins && open != nil {
			break
		}
		if line != "" && (begins || ends || open != nil) {
			open = append(append(open, line...), '\n')
		}
		if ends {
			if block, _ := pem.Decode(open); block == nil {
				break
			}
			clean, open, number = append(clean, open...), nil, number+1
		}
	}
	if open != nil {
		return nil, fmt.Errorf("PEM block %d is truncated or damaged; copy it again", number)
	}
	return clean, nil
}

// hasMarker reports whether a line begins with the marker, or was cut inside the marker's word.
func hasMarker(line, marker string) bool {
	return strings.HasPrefix(line, marker) || len(line) > len("-----") && strings.HasPrefix(marker, line)
}

// parseRoots returns the certificates and the revocation lists among the blocks. Other blocks, such as keys, are left out.
// So is an intact authority that Go cannot use, because the bundles of many systems have one.
func parseRoots(rest []byte) (_ *x509.CertPool, all authorities, _ error) {
	roots := x509.NewCertPool()
	var lists [][]byte
	var skipped error // the reason for the first authority that was left out
	for number := 1; len(rest) > 0; number++ {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if strings.HasSuffix(block.Type, "CRL") {
			lists = append(lists, block.Bytes)
		}
		if !strings.HasSuffix(block.Type, "CERTIFICATE") && block.Type != "PKCS7" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if block.Type != "CERTIFICATE" || len(block.Headers) > 0 {
			err = fmt.Errorf("it is a %.40q or has headers; convert it to a plain CERTIFICATE", block.Type)
		}
		if err != nil {
			err = fmt.Errorf("PEM block %d of the roots cannot be used, so remove or replace it: %w", number, err)
			if !intact(block.Bytes) {
				return nil, nil, err
			}
			skipped = cmp.Or(skipped, err)
			continue
		}
		roots.AddCert(cert)
		all = append(all, &authority{cert: cert, serials: map[string]bool{}})
	}
	if len(all) == 0 {
		return nil, nil, errors.Join(errors.New("no certificate in the roots file"), skipped)
	}
	for i, der := range lists {
		if err := all.addList(der); err != nil {
			return nil, nil, fmt.Errorf("revocation list %d in the roots file: %w", i+1, errors.Join(err, skipped))
		}
	}
	all.markRevoked()
	return roots, all, nil
}

// intact reports whether the content of a block consists of whole ASN.1 sequences. A lost or repeated line breaks their lengths.
func intact(der []byte) bool {
	var parts []asn1.RawValue
	rest, err := asn1.Unmarshal(der, &parts)
	return err == nil && (len(rest) == 0 || intact(rest))
}
