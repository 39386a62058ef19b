package jetstream

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

var update = flag.Bool("update", false, "write the golden file of a new format")

func TestGoldenFormats(t *testing.T) {
	var all entries
	for _, d := range []mq.Declaration{mq.Queue{Name: "q", Filter: mq.Eq("a", "b")}, mq.Log{Name: "l", Topics: []string{">"}}} {
		e, err := newEntry(d)
		require.NoError(t, err)
		all = append(all, e)
	}
	data, err := all.encode()
	require.NoError(t, err)
	m := encode((&Broker{cfg: Config{Prefix: "mq"}}).streamName("q", 0), "id", mq.Delivery{LastError: "e", Message: mq.Message{
		Topic: "t", Key: "k", ID: "id", ReplyTo: "r", CorrelationID: "c", Attributes: map[string]string{"a": "\r\n"},
	}})
	golden(t, "format1", fmt.Sprintf("%s\n%s %v\n", data, m.Subject, m.Header))
}

func golden(t *testing.T, name, got string) {
	path := "testdata/" + name + ".golden"
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got)
}

func TestGoldenFormatsSinceRelease2(t *testing.T) {
	e := &entry{Name: "q", Queue: &mq.Queue{}, StreamAge: new(time.Second), ClientLimits: true}
	catalog, err := entries{e}.encode()
	require.NoError(t, err)
	long := mq.Message{Topic: "t", Attributes: map[string]string{"a": strings.Repeat("\x00", 22<<10)}, Body: []byte("body")}
	m := encode("stream", "", mq.Delivery{Message: long})
	setTTL(m, e, time.Minute)
	h := history{attempt: 3, failures: 2, timeouts: 1, lastError: "e"}
	golden(t, "format2", fmt.Sprintf("%s\n%v %s\n%s %x\n", catalog, m.Header, bytes.ReplaceAll(m.Data, []byte("%00"), nil),
		(&Broker{cfg: Config{Prefix: "mq"}}).historySubject("q", 7), h.encode()))
}

func FuzzDecode(f *testing.F) {
	f.Add("1topic=t&a.b=c", []byte("body"))
	f.Add("27", []byte("topic=tbody"))
	f.Add("2-1", history{attempt: 1, lastError: "e"}.encode())
	f.Fuzz(func(t *testing.T, header string, data []byte) {
		if h, err := decodeHistory(data); err == nil {
			again, err := decodeHistory(h.encode())
			require.NoError(t, err)
			require.Equal(t, h, again)
		}
		if d, err := decode(nats.Header{fieldsHeader: {header}}, data); err == nil {
			m := encode("stream", "", d)
			again, err := decode(m.Header, m.Data)
			require.NoError(t, err)
			require.Equal(t, d, again)
		}
	})
}

func TestMalformedAndNewerDataIsRefused(t *testing.T) {
	for _, data := range []string{"", "0", "1%", "1[null]", "1[{}]", `1[{"Log":{}}]`} {
		_, err := decodeCatalog([]byte(data))
		require.Error(t, err, data)
	}
	_, err := decodeCatalog([]byte("2"))
	require.ErrorAs(t, err, new(*coterie.FormatError))
	_, err = decode(nats.Header{fieldsHeader: {"3"}}, nil)
	require.ErrorAs(t, err, new(*coterie.FormatError))
}
