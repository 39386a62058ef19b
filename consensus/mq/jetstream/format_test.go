package jetstream

import (
	"flag"
	"fmt"
	"os"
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

func TestGoldenFormatsOfHistoriesAndTTLs(t *testing.T) {
	b := &Broker{cfg: Config{Prefix: "mq"}}
	m := encode("stream", "", mq.Delivery{Message: mq.Message{Topic: "t"}})
	setTTL(m, &mq.Queue{TTL: time.Second}, time.Minute)
	h := history{attempt: 3, failures: 2, timeouts: 1, lastError: "e"}
	subject := b.historySubject(&fetched{Delivery: mq.Delivery{Queue: "q", Time: time.Unix(1, 0)}, position: 7})
	golden(t, "format2", fmt.Sprintf("%v\n%s %x\n%s %v\n",
		m.Header, subject, h.encode(), b.tombstoneSubject("q"), consumerConfig(&mq.Queue{}, true).Metadata))
}

func FuzzDecode(f *testing.F) {
	f.Add("1topic=t&a.b=c", []byte("body"))
	f.Add("2", history{attempt: 1, lastError: "e"}.encode())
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

func TestMalformedAndNewerDataIsRejected(t *testing.T) {
	for _, data := range []string{"", "0", "1%", "1[null]", "1[{}]", `1[{"Log":{}}]`} {
		_, err := decodeCatalog([]byte(data))
		require.Error(t, err, data)
	}
	_, err := decodeCatalog([]byte("2"))
	require.ErrorAs(t, err, new(*coterie.FormatError))
	_, err = decode(nats.Header{fieldsHeader: {"2"}}, nil)
	require.ErrorAs(t, err, new(*coterie.FormatError))
}
