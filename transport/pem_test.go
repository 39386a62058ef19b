package transport_test

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport"
)

// twoRoots returns the files of a node that trusts two authorities, and a pool with both.
func twoRoots(t *testing.T) (cert, key, first, second string, both *x509.CertPool) {
	t.Helper()
	c, k, a, err := mustCA(t).PEM("a")
	require.NoError(t, err)
	_, _, b, err := mustCA(t).PEM("a")
	require.NoError(t, err)
	both = x509.NewCertPool()
	require.True(t, both.AppendCertsFromPEM(a) && both.AppendCertsFromPEM(b))
	return string(c), string(k), string(a), string(b), both
}

func TestPEMLoadsWholeAsPeopleSaveIt(t *testing.T) {
	cert, key, first, second, both := twoRoots(t)
	for name, save := range map[string]func(string) string{
		"byte-order mark": func(s string) string { return "\uFEFF" + s },
		"indented":        func(s string) string { return "roots: |\n  " + strings.ReplaceAll(s, "\n", "\n\t ") },
		"Windows":         func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"with a title":    func(s string) string { return "-----Example Corp-----\n-----Backup-----\n" + s },
		"no last break":   strings.TrimSpace,
		"with text":       func(s string) string { return "# -----BEGIN CERTIFICATE-----\n-------\n" + s + "issuer=a\n" },
	} {
		i, err := transport.ParseIdentity([]byte(save(cert)), []byte(save(key)), []byte(save(first)+save(second)))
		require.NoError(t, err, name)
		require.True(t, both.Equal(i.Roots), name)
	}
	wide, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\uFEFF"+first+key+second)))
	require.NoError(t, err)
	i, err := transport.ParseIdentity([]byte(cert), []byte(key), wide)
	require.NoError(t, err)
	require.True(t, both.Equal(i.Roots))
}

func TestCutPEMBlockIsAnError(t *testing.T) {
	cert, key, first, second, _ := twoRoots(t)
	for at := len("-----B"); at < len(second)-len("-----END CERTIFICATE-----\n"); at += 7 {
		for _, file := range []string{first + second[:at], second[:at] + "\n" + first, first + second[at:], second[at:] + first} {
			_, err := transport.ParseIdentity([]byte(cert), []byte(key), []byte(file))
			require.ErrorContains(t, err, "roots file: PEM block", file)
		}
	}
	_, err := transport.ParseIdentity([]byte(cert+second[:100]), []byte(key), []byte(first))
	require.ErrorContains(t, err, "certificate file: PEM block 2 is truncated")
	lines := strings.SplitAfter(second, "\n")
	for i := 1; i < len(lines)-2; i++ {
		lacksLine := strings.Join(slices.Concat(lines[:i], lines[i+1:]), "")
		_, err = transport.ParseIdentity([]byte(cert), []byte(key), []byte(first+lacksLine))
		require.ErrorContains(t, err, "PEM block 2 of the roots cannot be used")
	}
}

func TestIntactRootThatGoCannotUseIsLeftOut(t *testing.T) {
	own, other := issued{}.issue("own", 1), issued{}.issue("other", 0x7a7b7c)
	for name, unusable := range map[string]string{
		"negative serial number": inPEM("CERTIFICATE", bytes.Replace(other.cert.Raw, []byte("\x7a\x7b\x7c"), []byte("\xfa\x7b\x7c"), 1)),
		"with trust settings":    inPEM("TRUSTED CERTIFICATE", slices.Concat(other.cert.Raw, []byte{0x30, 0})),
		"PKCS7":                  inPEM("PKCS7", other.cert.Raw),
	} {
		identity, err := own.trusting(unusable, own)
		require.NoError(t, err, name)
		require.True(t, identity.Roots.Equal(must(own.trusting(own)).Roots), name)
		_, err = own.trusting(unusable, own, other.list(1, 2))
		require.ErrorContains(t, err, "PEM block 1 of the roots cannot be used", "the reason why its list has no root")
		_, err = own.trusting(unusable)
		require.ErrorContains(t, err, "PEM block 1 of the roots cannot be used", name)
	}
}

// PowerShell's >> appends UTF-16 to a file of any encoding.
func TestPEMOfTwoEncodingsLoadsWhole(t *testing.T) {
	cert, key, first, second, both := twoRoots(t)
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		for _, mark := range []string{"", "\uFEFF"} {
			wide, err := binary.Append(nil, order, utf16.Encode([]rune(mark+second)))
			require.NoError(t, err)
			for _, file := range []string{first + string(wide), string(wide) + first} {
				i, err := transport.ParseIdentity([]byte(cert), []byte(key), []byte(file))
				require.NoError(t, err)
				require.True(t, both.Equal(i.Roots))
			}
		}
	}
}

func TestPEMBlockWithChangedMarkersIsAnError(t *testing.T) {
	cert, key, first, second, _ := twoRoots(t)
	for name, changed := range map[string]string{
		"long dashes":    strings.ReplaceAll(second, "-----", "\u2014\u2013"),
		"quoted mail":    "> " + strings.ReplaceAll(second, "\n", "\n> "),
		"string of JSON": strconv.Quote(second),
	} {
		_, err := transport.ParseIdentity([]byte(cert), []byte(key), []byte(first+changed))
		require.ErrorContains(t, err, "PEM block 2 is truncated or damaged", name)
	}
	_, err := transport.ParseIdentity([]byte(cert), []byte(key), []byte(first+"# "+strings.ReplaceAll(second, "\n", "\n# ")))
	require.NoError(t, err, "a block in a comment")
}
